package session_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// An nsqd has a second connection for a while, and then closes it. Whether the first one is alive is unknown.
func TestOlderConnectionTakesOverWhileItMayBeAlive(t *testing.T) {
	both := []name{{"t", ""}, {"t", "c"}}
	for what, tt := range map[string]struct {
		registers []name
		then      func(second conn, port *httpPort)
		want      []name
	}{
		"nsqd runs":             {both, func(conn, *httpPort) {}, both},
		"nsqd has restarted":    {both, func(_ conn, port *httpPort) { port.startTime.Add(1) }, nil},
		"nsqd does not respond": {both, func(_ conn, port *httpPort) { port.delay = time.Hour }, nil},
		"it has missed a PING":  {both, func(second conn, _ *httpPort) { second.Ping() }, nil},
		"it has outdated names": {both[:1], func(conn, *httpPort) {}, nil},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				port := &httpPort{}
				m := startManager(t, session.Config{Cluster: f, Verifier: port})
				first := openSession(t, m, "h")
				accept(t, first, both...)
				time.Sleep(5 * time.Second)
				second := openSession(t, m, "h")
				accept(t, second, tt.registers...)
				time.Sleep(5 * time.Second)
				tt.then(second, port)
				if second.Close(); tt.want != nil {
					wantHeld(t, f, first.Producer(), tt.want...)
				}
				time.Sleep(3 * time.Second)
				wantHeld(t, f, first.Producer(), tt.want...)
				first.Close()
				wantHeld(t, f, first.Producer())
			})
		})
	}
}

func TestSessionIsRestoredAsSoonAsAPartitionHeals(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		p := &partitioned{fake: f}
		c := openSession(t, startManager(t, session.Config{Cluster: p}), "h")
		check(t, "register", func() error { return c.Register("t", "") }, nil, 0)
		p.cut()
		f.lag(true)
		closeIt(f, c.Producer())
		time.Sleep(25*time.Second + 100*time.Millisecond) // The next check is 900 ms away.
		f.lag(false)
		p.heal()
		wantHeld(t, f, c.Producer(), name{"t", ""})
	})
}

// Another peer has the nsqd, so this one needs evidence that its own connection is not outdated.
func TestSecondSessionIsRestoredOnceItsSocketShowsLife(t *testing.T) {
	const rto = 200 * time.Millisecond
	for what, tt := range map[string]struct {
		idle                            time.Duration // idle is the time from a PING to the end of the partition.
		pings, unacknowledged, restored bool
	}{
		"a recent command":     {idle: 900 * time.Millisecond, restored: true},
		"a command afterwards": {idle: 10 * time.Second, pings: true, restored: true},
		"no recent command":    {idle: 1100 * time.Millisecond},
		"a late command":       {idle: 10 * time.Second, pings: true, unacknowledged: true},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				p, s := &partitioned{fake: f}, &socket{rto: rto}
				c := openSession(t, startManager(t, session.Config{Cluster: p}), "h")
				c.WatchSocket(s.state)
				check(t, "register", func() error { return c.Register("t", "") }, nil, 0)
				p.cut()
				f.lag(true)
				closeIt(f, c.Producer())
				f.commit(registry.OpenSession{
					Session: registry.SessionID{Node: other, Epoch: 1, Seq: 1}, Producer: producer("h"),
				})
				time.Sleep(10*time.Second + 300*time.Millisecond)
				c.Ping()
				time.Sleep(tt.idle)
				f.lag(false)
				p.heal()
				wantHeld(t, f, c.Producer())
				if s.unacknowledged.Store(tt.unacknowledged); tt.pings {
					c.Ping()
				}
				if time.Sleep(rto); tt.restored {
					wantHeld(t, f, c.Producer(), name{"t", ""})
				} else {
					wantHeld(t, f, c.Producer())
				}
			})
		})
	}
}

// The nsqd creates and deletes an ephemeral topic before its REGISTERs are committed. The registry must learn that the
// channel was deleted there, or it would keep the topic for the channel's sake.
func TestShortLivedEphemeralTopicIsNotKept(t *testing.T) {
	const topic = "e#ephemeral"
	for what, order := range map[string][]string{"topic first": {"", "c"}, "channel first": {"c", ""}} {
		t.Run(what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFake(t)
				m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
				c := openSession(t, m, "h")
				time.Sleep(5 * time.Second)
				accept(t, c, name{topic, ""}, name{topic, "c"})
				for _, channel := range order {
					check(t, "unregister", func() error { return c.Unregister(topic, channel) }, session.ErrAccepted, 0)
				}
				time.Sleep(100 * time.Millisecond)
				var deletions []registry.ConfirmDeletion
				f.look(func(v *store.View) { deletions = v.UnconfirmedDeletions() })
				for _, deletion := range deletions {
					f.commit(deletion)
				}
				time.Sleep(time.Minute)
				f.look(func(v *store.View) {
					if topics, waiting := v.Topics(), m.Local().WaitingChannels(topic); len(topics)+len(waiting) > 0 {
						t.Errorf("the topics are %v, and the waiting channels %v", topics, waiting)
					}
				})
			})
		})
	}
}

// An exiting nsqd unregisters an ephemeral topic during an outage, and its next process takes over the session.
func TestUnregisterOfAnEarlierProcessDeletesNoEphemeralTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const topic = "e#ephemeral"
		f, port := newFake(t), &httpPort{}
		m := startManager(t, session.Config{Cluster: f, Verifier: port})
		c := openSession(t, m, "h")
		accept(t, c, name{topic, "c"})
		time.Sleep(5 * time.Second)
		f.set(false, false)
		check(t, "unregister", func() error { return c.Unregister(topic, "") }, session.ErrAccepted, 0)
		c.Close()
		port.err = errors.New("connection refused")
		openSession(t, m, "h")
		time.Sleep(5 * time.Second)
		f.set(true, true)
		time.Sleep(5 * time.Second)
		wantHeld(t, f, c.Producer())
		f.look(func(v *store.View) {
			if deletions := v.UnconfirmedDeletions(); len(deletions) > 0 {
				t.Errorf("the leader would confirm %v", deletions)
			}
		})
	})
}
