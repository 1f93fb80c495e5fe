package session_test

import (
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// outage is a peer that has one nsqd "h" with the topic "t", which another peer holds too.
type outage struct {
	*partitioned
	m                 *session.Manager
	c                 conn
	tombstonesExpired bool
}

func TestFallbackViewCorrectsTheState(t *testing.T) {
	tombstone := registry.Tombstone{Topic: "t", Node: producer("h").HTTPAddress()}
	for name, tt := range map[string]struct {
		events func(*testing.T, *outage)
		want   string
	}{
		"nothing changes": {func(_ *testing.T, o *outage) { o.cut() }, "1 [c e#ephemeral]"},
		"channels are withdrawn": {func(_ *testing.T, o *outage) {
			o.cut()
			_, _ = o.c.Unregister("t", "c"), o.c.Unregister("t", "e#ephemeral")
		}, "1 [c]"},
		"nsqd stays away for long": {func(_ *testing.T, o *outage) {
			o.cut()
			o.c.Close()
			time.Sleep(time.Hour)
		}, "0 [c]"},
		"nsqd had moved to the other peer": {func(_ *testing.T, o *outage) {
			o.c.Close()
			time.Sleep(time.Second)
			o.cut()
		}, "1 [c e#ephemeral]"},
		"nsqd is about to register again": {func(t *testing.T, o *outage) {
			o.cut()
			o.c.Close()
			openSession(t, o.m, "h")
		}, "1 [c e#ephemeral]"},
		"nsqd has returned without the topic": {func(t *testing.T, o *outage) {
			o.cut()
			o.c.Close()
			openSession(t, o.m, "h")
			time.Sleep(3 * time.Second)
		}, "0 [c]"},
		"old nsqd sends PING before its names": {func(t *testing.T, o *outage) {
			o.cut()
			o.c.Close()
			openSession(t, o.m, "h").Ping()
		}, "1 [c e#ephemeral]"},
		"topic is withdrawn beside a new connection": {func(t *testing.T, o *outage) {
			o.cut()
			_ = o.c.Unregister("t", "")
			openSession(t, o.m, "h")
		}, "0 [c]"},
		"tombstone": {func(_ *testing.T, o *outage) { o.commit(tombstone); o.cut() }, "0 [c e#ephemeral]"},
		"expired tombstone": {func(_ *testing.T, o *outage) {
			o.commit(tombstone)
			o.cut()
			o.tombstonesExpired = true
		}, "1 [c e#ephemeral]"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				o := &outage{partitioned: &partitioned{fake: f}}
				o.m = startManager(t, session.Config{Cluster: o.partitioned})
				o.c = openSession(t, o.m, "h")
				for _, channel := range []string{"c", "e#ephemeral"} {
					check(t, channel, func() error { return o.c.Register("t", channel) }, nil, 0)
				}
				elsewhere := registry.SessionID{Node: "z-00000009", Epoch: 1, Seq: 1}
				f.commit(registry.OpenSession{Session: elsewhere, Producer: producer("h")})
				for _, channel := range []string{"c", "e#ephemeral"} {
					f.commit(registry.Register{
						Session: elsewhere, Producer: o.c.Producer(), Topic: "t",
						Channel: channel,
					})
				}
				tt.events(t, o)
				synctest.Wait()

				f.look(func(state *store.View) {
					v := fallback.View{State: state, Local: o.m.Local(), TombstonesExpired: o.tombstonesExpired}
					topic, _ := v.Topic("t")
					if got := fmt.Sprint(len(topic.Producers), topic.Channels); got != tt.want {
						t.Errorf("nsqds and channels: %s, want %s", got, tt.want)
					}
					nodes := v.Nodes()
					listed := len(nodes) == 1 && len(nodes[0].Topics) == 1 && !nodes[0].Tombstones[0]
					if listed != (len(topic.Producers) == 1) {
						t.Errorf("Nodes() = %+v, which contradicts the lookup", nodes)
					}
				})
			})
		})
	}
}

// BenchmarkFallbackLookup measures a fallback lookup without HTTP and without the nsqds' connections. There are as
// many topics as nsqds, and three nsqds per topic.
func BenchmarkFallbackLookup(b *testing.B) {
	for _, size := range []int{500, 5000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			f := newFake(b)
			m := startManager(b, session.Config{Cluster: f, Limits: session.LimitsFor(1 << 20)})
			topic := func(i int) string { return "topic-" + strconv.Itoa(i%size) }
			for i := range size {
				c := openSession(b, m, fmt.Sprint("nsqd-", i))
				for j := range 3 {
					if err := c.Register(topic(i+j), "channel"); err != nil {
						b.Fatal(err)
					}
				}
				f.mu.Lock()
				f.proposals = 0
				f.mu.Unlock()
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i += 7919 {
				f.look(func(state *store.View) {
					v := fallback.View{State: state, Local: m.Local()}
					if found, _ := v.Topic(topic(i)); len(found.Producers) != 3 {
						b.Fatalf("got %+v", found)
					}
				})
			}
		})
	}
}

// An nsqd that connects without topics can send an UNREGISTER first, before its connection counts as complete.
func TestFallbackOmitsATopicThatIsUnregisteredFirst(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		id, nsqd := registry.SessionID{Node: other, Epoch: 1, Seq: 1}, producer("h")
		f.commit(registry.OpenSession{Session: id, Producer: nsqd},
			registry.Register{Session: id, Producer: nsqd.ID(), Topic: "t", Channel: "c"},
			registry.Register{Session: id, Producer: nsqd.ID(), Topic: "u"})
		c := openSession(t, m, "h")
		check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
		f.look(func(v *store.View) {
			view := fallback.View{State: v, Local: m.Local()}
			for topic, want := range map[string]int{"t": 0, "u": 1} {
				if got, _ := view.Topic(topic); len(got.Producers) != want {
					t.Errorf("%s has the nsqds %v, want %d", topic, got.Producers, want)
				}
			}
			if got := view.Nodes()[0].Topics; len(got) != 1 || got[0] != "u" {
				t.Errorf("/nodes has the topics %v", got)
			}
			view.Dump().OffersAfter(store.Offer{}, func(offer store.Offer) bool {
				if offer.Topic != "u" {
					t.Errorf("/debug has %v", offer)
				}
				return true
			})
		})
	})
}
