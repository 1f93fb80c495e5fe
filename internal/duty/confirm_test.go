package duty_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/repair"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// readableNSQD has the same channels in every topic. A write to it panics.
type readableNSQD struct {
	repair.NSQDs
	channels                            []string
	lacksTopic, unreachable, unreadable bool
	restarted                           bool // restarted is set if a later process responds.
	requests                            atomic.Int32
}

func (n *readableNSQD) Locate(_ context.Context, q nsqapi.Query) (nsqapi.Target, error) {
	n.requests.Add(1)
	isRefused := n.restarted && q.SameProcess && q.StartTime == startTime
	if n.unreachable || isRefused {
		return nsqapi.Target{}, errInjected
	}
	return nsqapi.Target{}, nil
}

func (n *readableNSQD) Topic(context.Context, nsqapi.Target, string) (topic nsqstats.Topic, found bool, _ error) {
	n.requests.Add(1)
	if n.unreadable {
		return topic, false, errInjected
	}
	for _, channel := range n.channels {
		topic.Channels = append(topic.Channels, nsqstats.Channel{Name: channel})
	}
	return topic, !n.lacksTopic, nil
}

// unregisterChannels has an nsqd register the channels a and b of a topic, and unregister them.
func (p *peer) unregisterChannels(session registry.Register, topic string) {
	for _, channel := range []string{"a", "b"} {
		session.Topic, session.Channel = topic, channel
		p.commit(session)
		p.commit(registry.Unregister(session))
	}
}

// What the nsqd does not bear out at once is confirmed after the deletion delay of 10 s.
func TestWhenADeletedChannelIsConfirmed(t *testing.T) {
	for name, tt := range map[string]struct {
		nsqd           *readableNSQD
		left, requests int
	}{
		"deleted":           {&readableNSQD{}, 0, 3},
		"one is back":       {&readableNSQD{channels: []string{"a"}}, 1, 3},
		"the topic is gone": {&readableNSQD{lacksTopic: true}, 2, 3},
		"unreachable":       {&readableNSQD{unreachable: true}, 2, 1},
		"unreadable":        {&readableNSQD{unreadable: true}, 2, 2},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p *peer) {
				p.cfg.NSQDs = tt.nsqd
				p.unregisterChannels(p.connect(nsqd), "orders")
				p.lead()
				expect := func(d time.Duration, want int) {
					p.commit(registry.Noop{}) // A further scan must not repeat the requests.
					if got := after(p, d, (*store.View).UnconfirmedOptOuts); len(got) != want {
						p.t.Errorf("unconfirmed after a further %v: %+v, want %d", d, got, want)
					}
				}
				expect(99*time.Millisecond, 2)
				expect(time.Millisecond, tt.left)
				expect(9800*time.Millisecond, tt.left)
				expect(300*time.Millisecond, 0)
				if got := int(tt.nsqd.requests.Load()); got != tt.requests {
					p.t.Errorf("the nsqd got %d requests, want %d", got, tt.requests)
				}
			})
		})
	}
}

func TestConfirmationOfAChannelIsRetried(t *testing.T) {
	run(t, func(p *peer) {
		p.cfg.NSQDs = &readableNSQD{}
		p.lead()
		p.failsCommits.Store(true)
		p.unregisterChannels(p.connect(nsqd), "orders")
		if got := after(p, time.Minute, (*store.View).UnconfirmedOptOuts); len(got) != 2 {
			p.t.Errorf("unconfirmed without commits: %+v", got)
		}
		p.failsCommits.Store(false)
		if got := after(p, 200*time.Millisecond, (*store.View).UnconfirmedOptOuts); len(got) != 0 {
			p.t.Errorf("still unconfirmed: %+v", got)
		}
	})
}

func TestUnregisteredEphemeralTopicGoesAtOnceOnlyIfItsNSQDLacksIt(t *testing.T) {
	for name, tt := range map[string]struct {
		nsqd  *readableNSQD
		stays bool
	}{
		"deleted":       {&readableNSQD{lacksTopic: true}, false},
		"created again": {&readableNSQD{channels: []string{"c"}}, true},
		"shutting down": {&readableNSQD{unreachable: true}, true},
		"unreadable":    {&readableNSQD{unreadable: true}, true},
		"restarted":     {&readableNSQD{lacksTopic: true, restarted: true}, true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(p *peer) {
				p.cfg.NSQDs = tt.nsqd
				p.lead()
				register := p.connect(nsqd)
				register.Topic, register.Channel = "e#ephemeral", "c"
				p.commit(register)
				register.Channel = ""
				p.commit(registry.Unregister(register))
				exists := after(p, time.Second, func(v *store.View) bool { return v.Exists(register.Topic, "c") })
				if exists != tt.stays {
					p.t.Errorf("the channel exists: %v", exists)
				}
			})
		})
	}
}
