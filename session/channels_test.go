package session_test

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// TestNSQDsThatDoNotAskForChannels: only who surely did not is named.
func TestNSQDsThatDoNotAskForChannels(t *testing.T) {
	const own, others, unknown = "10.0.0.1", "10.0.0.2", "10.0.0.3"
	for name, test := range map[string]struct {
		asksFrom string // "" for nobody
		want     []registry.ProducerID
	}{
		"itself":                {own, nil},
		"by another route":      {unknown, nil},
		"another nsqd, for its": {others, []registry.ProducerID{"n1:4150"}},
		"nobody":                {"", []registry.ProducerID{"n1:4150"}},
	} {
		for _, before := range []bool{false, true} { // nsqd declares the topic
			t.Run(name, func(t *testing.T) {
				run(t, func(t *testing.T, f *fake) {
					m := newManager(t, f, session.Limits{})
					n := openSession(t, m, "n1")
					other := producer("n2")
					other.RemoteAddress = others + ":40000"
					openOf(t, m, other)
					ask := func() {
						if test.asksFrom != "" {
							m.ChannelsAsked("new", netip.MustParseAddr(test.asksFrom))
						}
					}
					register := func(topic string) {
						if err := n.Register(topic, "c"); err != nil {
							t.Fatal(err)
						}
					}
					want := func(when string, want ...registry.ProducerID) {
						t.Helper()
						if got := m.WithoutChannels(); !slices.Equal(got, want) {
							t.Errorf("%s: %v, want %v", when, got, want)
						}
					}
					register("old")
					time.Sleep(time.Minute)
					want("what it had before")
					n.Ping()
					if before {
						ask()
					}
					register("new")
					if !before {
						time.Sleep(5 * time.Second)
						want("not yet")
						ask()
					}
					time.Sleep(time.Minute)
					register("old")
					want("later", test.want...)
					register("next")
					m.ChannelsAsked("next", netip.MustParseAddr(own))
					time.Sleep(time.Minute)
					want("after it has asked")
				})
			})
		}
	}
}

// nsqd up to 1.0.0-compat reconnects with a PING, and only then declares the topics that it has always had.
func TestTopicsAfterAnInitialPingAreNotNew(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		n := openSession(t, m, "n1")
		for _, step := range []struct {
			topic string
			want  int
		}{{"old", 0}, {"new", 1}} {
			n.Ping()
			if err := n.Register(step.topic, "c"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(15 * time.Second)
			if got := m.WithoutChannels(); len(got) != step.want {
				t.Errorf("after topic %s: got %v, want %d nsqds", step.topic, got, step.want)
			}
		}
	})
}
