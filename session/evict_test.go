package session_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// partitioned is a fake that knows whether it can serve, as a Node does.
type partitioned struct {
	*fake
	since atomic.Pointer[time.Time]
}

// cut leaves the peer with a leader that it cannot reach.
func (p *partitioned) cut() {
	p.set(true, false)
	p.since.Store(new(time.Now()))
}

func (p *partitioned) heal() {
	p.since.Store(nil)
	p.set(true, true)
}

func (p *partitioned) Serving() error {
	if p.since.Load() != nil {
		return cluster.ErrNoQuorum
	}
	return nil
}

func (p *partitioned) UnavailableFor() time.Duration {
	if since := p.since.Load(); since != nil {
		return max(time.Since(*since), 1)
	}
	return 0
}

func TestRegisterWaitsOnlyWhileThePeerServes(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		p := &partitioned{fake: f}
		c := openSession(t, startManager(t, session.Config{Cluster: p}), "h")
		const election = 60 * time.Millisecond
		f.set(false, false)
		time.AfterFunc(election, p.heal)
		check(t, "during an election", func() error { return c.Register("t", "") }, nil, election)
		p.cut()
		check(t, "cut off", func() error { return c.Register("u", "") }, session.ErrUnavailable, 0)
		p.heal()
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"u", ""})
	})
}

func TestEvictsOnlyNSQDsThatDependOnThisPeer(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		p := &partitioned{fake: f}
		m := startManager(t, session.Config{Cluster: p})
		balanced, direct := openSession(t, m, "balanced"), openSession(t, m, "direct")
		other := registry.SessionID{Node: "b-00000002", Epoch: 1, Seq: 1}
		f.commit(registry.OpenSession{Session: other, Producer: producer("direct")})
		time.Sleep(time.Minute)
		p.cut()
		time.Sleep(29 * time.Second)
		if balanced.Evict() {
			t.Error("evicted during a short outage")
		}
		recent := openSession(t, m, "recent")
		time.Sleep(time.Second)
		if b, d, r := balanced.Evict(), direct.Evict(), recent.Evict(); !b || d || r {
			t.Errorf("evicted: balanced %v, direct %v, recent %v", b, d, r)
		}
		f.commit(registry.CloseSession{Session: other, Producer: direct.Producer()})
		if direct.Evict() {
			t.Error("evicted while the peer catches up")
		}
		p.heal()
		direct.Evict()
		p.cut()
		time.Sleep(30 * time.Second)
		if !direct.Evict() {
			t.Error("not evicted in a later outage, in which it has no other peer")
		}
	})
}

func TestEvictedNamesStayUntilNSQDCanReconnect(t *testing.T) {
	for _, then := range []string{"stays away", "reconnects", "withdraws", "stops"} {
		t.Run(then, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				p := &partitioned{fake: f}
				m := startManager(t, session.Config{Cluster: p})
				c := openSession(t, m, "h")
				registerTopics(t, c, 0, 2)
				p.cut()
				time.Sleep(time.Minute)
				if c.Ping(); !c.Evict() {
					t.Fatal("not evicted")
				}
				c.Close()
				p.heal()
				time.Sleep(30 * time.Second)
				wantHeld(t, f, c.Producer(), name{"t0", ""}, name{"t1", ""})
				if then == "stays away" {
					time.Sleep(6 * time.Second)
					wantHeld(t, f, c.Producer())
					return
				}
				c = openSession(t, m, "h")
				registerTopics(t, c, 0, 1)
				want := []name{{"t0", ""}}
				switch then {
				case "reconnects":
					time.Sleep(15 * time.Second)
					c.Ping()
				case "withdraws":
					check(t, "unregister", func() error { return c.Unregister("t1", "") }, nil, 0)
				case "stops":
					c.Close()
					want = nil
				}
				wantHeld(t, f, c.Producer(), want...)
			})
		})
	}
}

// A peer that was frozen reads a PING long after nsqd has sent it, and evicts the connection in response.
func TestEvictedConnectionIsNoSignOfLife(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		p := &partitioned{fake: f}
		m := startManager(t, session.Config{Cluster: p, WaitForCommit: session.WaitNever})
		c := openSession(t, m, "h")
		_ = c.Register("t", "")
		time.Sleep(5 * time.Second)
		wantHeld(t, f, c.Producer(), name{"t", ""})
		p.cut()
		time.Sleep(time.Minute)
		newer := openSession(t, m, "h")
		time.Sleep(5 * time.Second) // The newer connection replaces the older one.
		newer.Close()
		if c.Ping(); !c.Evict() {
			t.Fatal("not evicted")
		}
		c.Close()
		other := registry.SessionID{Node: "b-00000002", Epoch: 1, Seq: 1}
		f.commit(registry.CloseSession{
			Session: registry.SessionID{Node: self, Epoch: 1, Seq: 1}, Producer: c.Producer(),
		})
		f.commit(registry.OpenSession{Session: other, Producer: producer("h")})
		p.heal()
		time.Sleep(10 * time.Second)
		wantHeld(t, f, c.Producer())
	})
}
