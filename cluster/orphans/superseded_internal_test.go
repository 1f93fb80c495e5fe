package orphans

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// fixture is a real registry in which every nsqd has a session with one topic at lostPeer.
type fixture struct {
	superseded
	t          *testing.T
	state      *store.State
	index      uint64
	withdrawal Withdrawal
	closed     int
	lost       bool // lost is EndOrphan.Lost of the latest command.
}

func sessionAt(peer registry.NodeID) registry.SessionID {
	return registry.SessionID{Node: peer, Epoch: 1, Seq: 1}
}

func nsqd(i int) registry.ProducerInfo {
	return registry.ProducerInfo{BroadcastAddress: fmt.Sprintf("nsqd%04d", i), TCPPort: 4150}
}

func newFixture(t *testing.T, nsqds int) *fixture {
	t.Helper()
	state, err := store.CreateState(t.TempDir() + "/state.db")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = state.Close() })
	f := &fixture{t: t, state: state}
	f.suspects = map[registry.NodeID]*suspect{}
	f.duty = Duty{
		Term: 1, Log: slog.New(slog.DiscardHandler), View: state.View, End: f.end,
		LastWithdrawal: func(registry.ProducerID) Withdrawal { return f.withdrawal },
	}
	f.commit(lostPeer, func(c *store.Change) {
		for i := range nsqds {
			c.RaiseFormat(store.SessionFormat, "test")
			c.OpenSession(sessionAt(lostPeer), nsqd(i))
			c.Register(sessionAt(lostPeer), nsqd(i).ID(), "orders", "")
		}
	})
	return f
}

func (f *fixture) commit(origin registry.NodeID, change func(*store.Change)) {
	f.t.Helper()
	f.index++
	err := f.state.Update(func(c *store.Change) error {
		c.Entry(f.index, 1, origin, 0)
		change(c)
		c.SetOrigin(origin, 1, f.index, nil)
		return nil
	})
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) end(_ context.Context, commands []registry.Command) bool {
	if len(commands) == 0 {
		f.t.Error("a proposal has no command")
	}
	f.commit(goodPeer, func(c *store.Change) {
		for _, command := range commands {
			end, _ := command.(registry.EndOrphan)
			if end.Session.Node != lostPeer {
				f.t.Errorf("closed %v", end.Session)
			}
			if end.Term != f.duty.Term {
				f.t.Errorf("the command is valid in term %d, want %d", end.Term, f.duty.Term)
			}
			f.lost = end.Lost
			c.CloseSession(end.Session, end.Producer)
		}
	})
	f.closed += len(commands)
	return true
}

// These describe an nsqd's session at goodPeer.
func absent(*store.Change, int)         {}
func fewerNames(c *store.Change, i int) { c.OpenSession(sessionAt(goodPeer), nsqd(i)) }

func sameNames(c *store.Change, i int) {
	fewerNames(c, i)
	c.Register(sessionAt(goodPeer), nsqd(i).ID(), "orders", "")
}

func suspended(c *store.Change, i int) {
	sameNames(c, i)
	c.SuspendSession(sessionAt(goodPeer), nsqd(i).ID())
}

var (
	down        = Peer{}
	serving     = Peer{Alive: true, Epoch: 1}
	restarted   = Peer{Alive: true, Epoch: 2}
	unavailable = Peer{Alive: true, Epoch: 1, Unavailable: true}
)

func TestOrphanIsClosedEarlyOnlyWithEvidence(t *testing.T) {
	after, before := time.Now().Add(time.Hour), time.Now().Add(-2*lookback)
	for name, tt := range map[string]struct {
		lost, good Peer
		session    func(*store.Change, int)
		withdrawal Withdrawal
		want       int
	}{
		"redundant, peer is down":         {down, serving, sameNames, Withdrawal{}, 1},
		"redundant, peer has restarted":   {restarted, serving, sameNames, Withdrawal{}, 1},
		"redundant, peer cannot serve":    {unavailable, serving, sameNames, Withdrawal{}, 1},
		"nsqd has unregistered the name":  {down, serving, fewerNames, Withdrawal{At: after}, 1},
		"nsqd has disconnected":           {down, serving, absent, Withdrawal{At: after, Closed: true}, 1},
		"peer serves":                     {serving, serving, sameNames, Withdrawal{At: after, Closed: true}, 0},
		"only peer of the nsqd":           {down, serving, absent, Withdrawal{At: after}, 0},
		"only peer that knows the name":   {down, serving, fewerNames, Withdrawal{}, 0},
		"nsqd had moved to the lost peer": {down, serving, absent, Withdrawal{At: before, Closed: true}, 0},
		"other session is silent":         {down, serving, suspended, Withdrawal{}, 0},
		"other peer cannot serve":         {down, unavailable, sameNames, Withdrawal{}, 0},
		"both peers have restarted":       {restarted, restarted, sameNames, Withdrawal{At: after}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1)
			f.withdrawal = tt.withdrawal
			f.commit(goodPeer, func(c *store.Change) { tt.session(c, 0) })
			for check, want := range []int{0, tt.want, tt.want} {
				f.check(t.Context(), map[registry.NodeID]Peer{lostPeer: tt.lost, goodPeer: tt.good})
				if f.closed != want {
					t.Fatalf("%d sessions closed after check %d, want %d", f.closed, check, want)
				}
			}
			if unregistered := tt.withdrawal == (Withdrawal{At: after}); f.closed > 0 && f.lost == unregistered {
				t.Errorf("the orphan's topics count as lost: %v", f.lost)
			}
		})
	}
}

func TestRedundantOrphanStaysWhileEvidenceIsDoubtful(t *testing.T) {
	for name, between := range map[string]func(*fixture){
		"the peer still commits":          func(f *fixture) { f.commit(lostPeer, func(*store.Change) {}) },
		"the state is from an older term": func(f *fixture) { f.duty.Term = 2 },
	} {
		f := newFixture(t, 1)
		f.commit(goodPeer, func(c *store.Change) { sameNames(c, 0) })
		for range 3 {
			between(f)
			f.check(t.Context(), map[registry.NodeID]Peer{lostPeer: down, goodPeer: serving})
		}
		if f.closed > 0 {
			t.Errorf("closed a session although %s", name)
		}
	}
}

func TestOrphansThatStayDoNotStarveOthers(t *testing.T) {
	f := newFixture(t, 3*maxComparisons)
	f.commit(goodPeer, func(c *store.Change) {
		for i := range maxComparisons {
			fewerNames(c, i)
			sameNames(c, maxComparisons+i)
			sameNames(c, 2*maxComparisons+i)
		}
	})
	for check, want := range []int{0, 0, maxComparisons, 2 * maxComparisons, 2 * maxComparisons} {
		f.check(t.Context(), map[registry.NodeID]Peer{lostPeer: down, goodPeer: serving})
		if f.closed != want {
			t.Fatalf("%d sessions closed after check %d, want %d", f.closed, check, want)
		}
	}
}

// An nsqd moves to another peer and registers its names slowly. It no longer has one of them.
func TestOrphanIsClosedOnceItsNSQDHasRegisteredElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const channels = 10
		f := newFixture(t, 1)
		register := func(peer registry.NodeID, i int) {
			channel := fmt.Sprint("c", i)
			f.commit(peer, func(c *store.Change) { c.Register(sessionAt(peer), nsqd(0).ID(), "orders", channel) })
		}
		checkFor := func(d time.Duration) {
			for range d / time.Second {
				f.check(t.Context(), map[registry.NodeID]Peer{lostPeer: down, goodPeer: serving})
				time.Sleep(time.Second)
			}
		}
		for i := range channels {
			register(lostPeer, i)
		}
		f.commit(goodPeer, func(c *store.Change) { fewerNames(c, 0) })
		for i := range channels - 1 {
			register(goodPeer, i)
			if checkFor(settleTime - time.Second); f.closed > 0 {
				t.Fatalf("closed while nsqd was registering channel %d", i)
			}
		}
		if checkFor(2 * time.Second); f.closed != 1 || !f.lost {
			t.Errorf("%d sessions closed, lost: %v", f.closed, f.lost)
		}
	})
}

func TestFirstBatchOfARestartedPeerDoesNotDelayItsOrphans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		f.commit(goodPeer, func(c *store.Change) { fewerNames(c, 0) })
		for second := range settleTime/time.Second + 2 {
			if second == 3 {
				f.commit(goodPeer, func(c *store.Change) { c.SetOrigin(lostPeer, restarted.Epoch, 1, nil) })
			}
			f.check(t.Context(), map[registry.NodeID]Peer{lostPeer: restarted, goodPeer: serving})
			time.Sleep(time.Second)
		}
		if f.closed != 1 {
			t.Errorf("%d sessions closed", f.closed)
		}
	})
}

// A peer may have failed 2.5 s before the query that found it down, and that query takes up to AskTimeout.
func TestOnlyWithdrawalsThatTheLostPeerMayHaveMissedCount(t *testing.T) {
	for age, want := range map[time.Duration]int{3*time.Second - 1: 1, 3 * time.Second: 0} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, 1)
			f.duty.AskTimeout, f.withdrawal = 500*time.Millisecond, Withdrawal{At: time.Now().Add(-age), Closed: true}
			if f.checkAfter(0, time.Second); f.closed != want {
				t.Errorf("a withdrawal %v before the first check has closed %d sessions", age, f.closed)
			}
		})
	}
}

// checkAfter makes a check after each pause. lostPeer is down, and the others serve.
func (f *fixture) checkAfter(pauses ...time.Duration) {
	for _, pause := range pauses {
		time.Sleep(pause)
		f.check(f.t.Context(), map[registry.NodeID]Peer{lostPeer: down, goodPeer: serving, thirdPeer: serving})
	}
}

func TestNSQDHasFiveSecondsToRegisterItsNextName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1)
		f.commit(goodPeer, func(c *store.Change) { fewerNames(c, 0) })
		f.checkAfter(0, 0)
		f.commit(goodPeer, func(c *store.Change) { c.SuspendSession(sessionAt(goodPeer), nsqd(0).ID()) })
		f.checkAfter(time.Minute)
		f.commit(goodPeer, func(c *store.Change) { c.ResumeSession(sessionAt(goodPeer), nsqd(0).ID()) })
		if f.checkAfter(0, 5*time.Second-1); f.closed != 0 {
			t.Error("closed within 5 s after the nsqd was silent")
		}
		if f.checkAfter(1); f.closed != 1 {
			t.Error("not closed after 5 s")
		}
	})
}

func TestOnePeerWithAllNamesSupersedesAnOrphan(t *testing.T) {
	for _, complete := range []registry.NodeID{goodPeer, thirdPeer} {
		f := newFixture(t, 1)
		f.commit(goodPeer, func(c *store.Change) {
			c.OpenSession(sessionAt(goodPeer), nsqd(0))
			c.OpenSession(sessionAt(thirdPeer), nsqd(0))
			c.Register(sessionAt(complete), nsqd(0).ID(), "orders", "")
		})
		if f.checkAfter(0, 0); f.closed != 1 {
			t.Errorf("the orphan stays although %s has its names", complete)
		}
	}
}

func TestOnlySessionStaysEvenWithoutNames(t *testing.T) {
	f := newFixture(t, 0)
	f.commit(lostPeer, func(c *store.Change) { c.OpenSession(sessionAt(lostPeer), nsqd(0)) })
	if f.checkAfter(0, 0); f.closed != 0 {
		t.Error("the nsqd has lost its only session")
	}
}

func TestWhatABatchOfASuspectResets(t *testing.T) {
	for name, tt := range map[string]struct {
		before, after           uint64 // These are the epochs of the group, which is 0 while the peer is down.
		sameOutage, sameOrphans bool
	}{
		"still down":          {0, 0, false, false},
		"restarted":           {0, 2, true, false},
		"still the new start": {2, 2, true, true},
		"restarted again":     {2, 3, false, false},
		"down again":          {2, 0, false, false},
	} {
		f := newFixture(t, 1)
		track := func(epoch uint64) (s *suspect) {
			f.commit(lostPeer, func(*store.Change) {})
			group := Group{Peer: lostPeer, Epoch: epoch}
			if err := f.state.View(func(v *store.View) error { s = f.track(v, group); return nil }); err != nil {
				t.Fatal(err)
			}
			return s
		}
		first := track(tt.before)
		first.since, first.progress["nsqd"] = time.Time{}, progress{missing: 1}
		if s := track(tt.after); s.since.IsZero() != tt.sameOutage || (len(s.progress) > 0) != tt.sameOrphans {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}
