package orphans

import (
	"math"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// restartFixture is a real registry, and the Absences of lostPeer in its second start.
type restartFixture struct {
	*fixture
	absences *Absences
}

var remoteNSQD = registry.ProducerInfo{BroadcastAddress: "nsqd", TCPPort: 4150, RemoteAddress: "192.0.2.1:50000"}

// newRestartFixture returns a registry in which remoteNSQD had sessions at some peers when lostPeer stopped.
func newRestartFixture(t *testing.T, peers ...registry.NodeID) restartFixture {
	t.Helper()
	r := restartFixture{newFixture(t, 0), NewAbsences(lostPeer, 2, uint64(len(peers))+2)}
	r.commit(goodPeer, func(c *store.Change) { c.RaiseFormat(store.SessionFormat, "test") })
	for _, peer := range peers {
		r.open(sessionAt(peer))
	}
	return r
}

func (r restartFixture) open(session registry.SessionID) {
	r.commit(session.Node, func(c *store.Change) { c.OpenSession(session, remoteNSQD) })
	r.absences.Observe(r.index, registry.OpenSession{Session: session, Producer: remoteNSQD})
}

func (r restartFixture) endOrphan() {
	r.commit(goodPeer, func(c *store.Change) { c.CloseSession(sessionAt(lostPeer), remoteNSQD.ID()) })
	r.absences.Observe(r.index, registry.EndOrphan{Session: sessionAt(lostPeer), Producer: remoteNSQD.ID()})
}

func (r restartFixture) expect(want ...Expectation) {
	r.t.Helper()
	var got []Expectation
	err := r.state.View(func(v *store.View) error {
		for _, absence := range r.absences.List(v, true) {
			got = append(got, absence.Expectation)
			if absence.NSQD != remoteNSQD.ID() || absence.Source != "192.0.2.1" {
				r.t.Errorf("the absence is %+v", absence)
			}
		}
		return nil
	})
	if err != nil || !slices.Equal(got, want) {
		r.t.Errorf("the expectations are %v, want %v; error: %v", got, want, err)
	}
}

func TestNSQDIsDueUntilItReturns(t *testing.T) {
	t.Parallel()
	for _, isClosedDuringDowntime := range []bool{true, false} {
		r := newRestartFixture(t, lostPeer, goodPeer, thirdPeer)
		if !isClosedDuringDowntime {
			r.expect(Due)
		}
		r.endOrphan()
		r.expect(Due)
		r.open(registry.SessionID{Node: lostPeer, Epoch: 2, Seq: 1})
		r.expect()
	}
}

func TestNSQDThatALoadBalancerHasMovedIsNotDue(t *testing.T) {
	t.Parallel()
	r := newRestartFixture(t, lostPeer)
	r.open(sessionAt(goodPeer))
	r.endOrphan()
	r.expect(Possible)
}

func TestSourceOfAnNSQDOutlastsItsLastSession(t *testing.T) {
	t.Parallel()
	r := newRestartFixture(t, lostPeer)
	r.expect(Due)
	r.endOrphan()
	r.expect(Possible)
}

func TestNSQDOfOtherPeersIsLikelyOnlyIfItHasSeveral(t *testing.T) {
	t.Parallel()
	newRestartFixture(t, goodPeer).expect(Possible)
	newRestartFixture(t, goodPeer, thirdPeer).expect(Likely)
}

// A second restart is the usual reaction to nsqds that do not return.
func TestNSQDThatHasMissedAnEarlierStartIsLikely(t *testing.T) {
	t.Parallel()
	r := newRestartFixture(t, lostPeer, goodPeer)
	r.absences = NewAbsences(lostPeer, 3, math.MaxUint64)
	r.endOrphan()
	r.expect(Likely)
}

func BenchmarkListOfTenThousandAbsences(b *testing.B) {
	state, err := store.CreateState(b.TempDir() + "/state.db")
	if err != nil {
		b.Fatal(err)
	}
	defer state.Close()
	err = state.Update(func(c *store.Change) error {
		c.Entry(1, 1, lostPeer, 0)
		c.RaiseFormat(store.SessionFormat, "test")
		for i := range 10_000 {
			for _, peer := range []registry.NodeID{lostPeer, goodPeer, thirdPeer} {
				c.OpenSession(sessionAt(peer), nsqd(i))
			}
		}
		return nil
	})
	absences := NewAbsences(lostPeer, 2, 1)
	for err == nil && b.Loop() {
		err = state.View(func(v *store.View) error { absences.List(v, true); return nil })
	}
	if err != nil {
		b.Fatal(err)
	}
}
