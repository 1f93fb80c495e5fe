package duty_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// withdraw has an nsqd register the channels of a topic, and unregister the topic.
func (p *peer) withdraw(session registry.Register, topic string, channels ...string) {
	session.Topic = topic
	var commands []registry.Command
	for _, channel := range channels {
		session.Channel = channel
		commands = append(commands, session)
	}
	session.Channel = ""
	p.commit(append(commands, registry.Unregister(session))...)
}

func TestWhichChannelsOutlastADeletedEphemeralTopic(t *testing.T) {
	const topic = "e#ephemeral"
	type step = func(*peer, registry.Register)
	others := func(n int) step {
		return func(p *peer, _ registry.Register) {
			session := p.connect(registry.ProducerInfo{BroadcastAddress: "other.invalid", TCPPort: 4150})
			for i := range n {
				p.withdraw(session, fmt.Sprint("job", i, "#ephemeral"), "a", "b")
			}
		}
	}
	wait := func(d time.Duration) step { return func(*peer, registry.Register) { time.Sleep(d) } }
	deleteA := func(p *peer, _ registry.Register) { p.commit(registry.DeleteChannel{Topic: topic, Channel: "a"}) }
	disconnect, both := (*peer).disconnect, []string{"a", "b"}
	for name, tt := range map[string]struct {
		channels []string
		retired  string
		then     []step
		want     []string
	}{
		"two channels":                       {channels: both, want: both},
		"one channel":                        {channels: []string{"a"}},
		"two and a retired one":              {channels: both, retired: "c", want: both},
		"one and a retired one":              {channels: []string{"a"}, retired: "c"},
		"one is deleted in lookupd":          {channels: both, then: []step{deleteA}, want: []string{"b"}},
		"almost a day later":                 {channels: both, then: []step{wait(23 * time.Hour)}, want: both},
		"a day later":                        {channels: both, then: []step{wait(25 * time.Hour)}},
		"255 later topics":                   {channels: both, then: []step{others(255)}, want: both},
		"256 later topics":                   {channels: both, then: []step{others(256)}},
		"the nsqd has left":                  {channels: both, then: []step{disconnect}, want: both},
		"a day after the nsqd has left":      {channels: both, then: []step{disconnect, wait(25 * time.Hour)}},
		"256 topics after the nsqd has left": {channels: both, then: []step{disconnect, others(256)}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p *peer) {
				p.cfg.NSQDs = &readableNSQD{lacksTopic: true}
				p.lead()
				session := p.connect(nsqd)
				if tt.retired != "" {
					channel := session
					channel.Topic, channel.Channel = topic, tt.retired
					p.commit(channel, registry.Unregister(channel))
					time.Sleep(11 * time.Second)
				}
				p.withdraw(session, topic, tt.channels...)
				isWrong := func(v *store.View) bool { return v.ShowsTopic(topic) || v.Exists(topic, "c") }
				if after(p, time.Second, isWrong) {
					p.t.Error("the topic is shown, or has its retired channel")
				}
				for _, step := range tt.then {
					step(p, session)
				}
				got := after(p, 11*time.Second, func(v *store.View) []string { return v.Channels(topic) })
				exists := after(p, 0, func(v *store.View) bool { return v.Exists(topic, "") })
				if !slices.Equal(got, tt.want) || exists != (tt.want != nil) {
					p.t.Errorf("the topic exists: %v, with the channels %v, want %v", exists, got, tt.want)
				}
			})
		})
	}
}
