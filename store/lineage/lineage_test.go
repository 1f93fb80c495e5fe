package lineage_test

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/store/lineage"
)

// entry stands for a log entry. Each election draws a new ID, even for a term that was used before.
type entry struct{ term, id uint64 }

// peer has a whole log, from which the tests know the truth.
type peer struct {
	log       []entry
	term      uint64
	committed int
	leads     entry // leads is what the peer appends, or zero unless it is a leader.
}

func (p peer) clone() peer {
	p.log = slices.Clone(p.log)
	return p
}

func (p peer) lineage() (l lineage.Lineage) {
	for i, e := range p.log {
		l = l.Add(lineage.Term{Number: e.term, First: uint64(i + 1), ID: e.id}, uint64(i+1))
	}
	l.Committed = uint64(p.committed)
	return l
}

// has reports whether p has the first n entries of other.
func (p peer) has(other peer, n int) bool {
	return len(p.log) >= n && slices.Equal(p.log[:n], other.log[:n])
}

// isUpToDate is Raft's condition for a vote.
func (p peer) isUpToDate(voter peer) bool {
	mine, theirs := p.log[len(p.log)-1].term, voter.log[len(voter.log)-1].term
	return mine > theirs || mine == theirs && len(p.log) >= len(voter.log)
}

// blur makes random parts of a lineage unknown, as compaction by an older release does.
func blur(random *rand.Rand, l lineage.Lineage) lineage.Lineage {
	l = l.Since(random.Uint64N(l.Last + 1))
	l.Terms = slices.Clone(l.Terms)
	for i := range l.Terms {
		switch random.IntN(6) {
		case 0:
			l.Terms[i].ID = 0
		case 1:
			l.Terms[i] = lineage.Term{First: l.Terms[i].First}
		}
	}
	return l
}

// model is a Raft cluster in which each step reaches a random group of the peers. Its peers apply the rule.
type model struct {
	*testing.T
	random       *rand.Rand
	peers, disks []peer
	forgets      bool // The peers may return to their disk snapshots.
	rejected     int  // The rule has rejected this many requests that Raft would have accepted.
}

func newModel(t *testing.T, seed uint64, forgets bool) *model {
	m := &model{T: t, random: rand.New(rand.NewPCG(seed, 0)), forgets: forgets}
	for range 3 + 2*(seed%2) {
		first := peer{log: []entry{{1, 1}}, term: 1}
		m.peers, m.disks = append(m.peers, first), append(m.disks, first.clone())
	}
	return m
}

func (m *model) step() {
	i := m.random.IntN(len(m.peers))
	p := &m.peers[i]
	var reached []*peer
	for j := range m.peers {
		if j != i && m.random.IntN(4) > 0 {
			reached = append(reached, &m.peers[j])
		}
	}
	switch choice := m.random.IntN(12); {
	case choice == 0:
		m.disks[i] = p.clone()
		m.disks[i].leads = entry{}
	case choice == 1 && m.forgets:
		*p = m.disks[i].clone()
	case p.leads != entry{}:
		m.replicate(p, reached)
	case choice < 6:
		m.campaign(p, reached)
	}
}

func (m *model) campaign(candidate *peer, voters []*peer) {
	candidate.term++
	votes := 1
	for _, voter := range voters {
		if voter.term >= candidate.term || !candidate.isUpToDate(*voter) {
			continue
		}
		if !voter.lineage().MayVoteFor(candidate.lineage()) {
			m.rejected++
			continue
		}
		voter.term, voter.leads = candidate.term, entry{}
		votes++
	}
	if votes > len(m.peers)/2 {
		candidate.leads = entry{candidate.term, m.random.Uint64()}
	}
}

func (m *model) replicate(leader *peer, followers []*peer) {
	leader.log = append(leader.log, leader.leads)
	copies := 1
	for _, follower := range followers {
		if follower.term > leader.term {
			continue
		}
		if !follower.lineage().MayFollow(leader.lineage(), leader.term) {
			m.rejected++
			continue
		}
		// Raft replaces nothing if the follower has all of the leader's log.
		if !follower.has(*leader, len(leader.log)) {
			if !leader.has(*follower, follower.committed) {
				m.Fatalf("%+v loses a committed entry to %+v", follower, leader)
			}
			follower.log = slices.Clone(leader.log)
		}
		follower.term, follower.leads = leader.term, entry{}
		follower.committed = max(follower.committed, leader.committed)
		copies++
	}
	if copies > len(m.peers)/2 {
		leader.committed = len(leader.log)
	}
}

// forEachPair runs seeded models, and calls check with two random peers after each step. It returns how many requests
// the rule has rejected.
func forEachPair(t *testing.T, forgets bool, check func(m *model, p, q peer)) (rejected int) {
	for seed := range uint64(300) {
		m := newModel(t, seed, forgets)
		for range 150 {
			m.step()
			check(m, m.peers[m.random.IntN(len(m.peers))], m.peers[m.random.IntN(len(m.peers))])
			if t.Failed() {
				t.Fatalf("seed %d", seed)
			}
		}
		rejected += m.rejected
	}
	return rejected
}

func TestRuleChangesNothingWhileNoPeerForgets(t *testing.T) {
	t.Parallel()
	rejected := forEachPair(t, false, func(m *model, p, q peer) {
		own, other := blur(m.random, p.lineage()), blur(m.random, q.lineage())
		if own.Conflicts(other) {
			t.Errorf("%+v conflicts with %+v", own, other)
		}
		if q.leads == (entry{}) || slices.ContainsFunc(m.peers, func(r peer) bool { return r.term > q.term }) {
			return
		}
		// The latest leader may be followed even by a request that later ones have overtaken.
		elected := uint64(len(q.log))
		if i := slices.Index(q.log, q.leads); i >= 0 {
			elected = uint64(i)
		}
		if overtaken := other.Until(elected); !own.MayFollow(overtaken, q.term) {
			t.Errorf("%+v does not follow %+v in term %d", own, overtaken, q.term)
		}
		// Nobody waits for another voter instead of electing that leader.
		for _, r := range m.peers {
			if own.WaitsFor(r.lineage(), uint64(len(q.log))) {
				t.Errorf("%+v waits for %+v", own, r)
			}
		}
	})
	if rejected > 0 {
		t.Errorf("the rule has rejected %d requests that Raft would have accepted", rejected)
	}
}

func TestRuleKeepsEveryCommitIfPeersForget(t *testing.T) {
	t.Parallel()
	forks := 0
	rejected := forEachPair(t, true, func(m *model, p, q peer) {
		own, other := p.lineage(), q.lineage()
		isFork := !p.has(q, min(p.committed, q.committed))
		if isFork {
			forks++
		}
		if own.Conflicts(other) != isFork || own.MayVoteFor(other) != q.has(p, p.committed) {
			t.Errorf("wrong verdict on %+v and %+v", p, q)
		}
		if blur(m.random, own).Conflicts(blur(m.random, other)) && !isFork {
			t.Errorf("an unknown part of %+v or %+v counts as a fork", p, q)
		}
		// A peer waits only for one that Raft lets it elect, and always for one that it is merely behind.
		waits := own.WaitsFor(other, own.Last)
		if waits != (q.has(p, len(p.log)) && q.committed > len(p.log)) || waits && !q.isUpToDate(p) {
			t.Errorf("WaitsFor is %v for %+v and %+v", waits, p, q)
		}
	})
	if forks < 100 || rejected < 100 {
		t.Errorf("the models had only %d forks and %d rejected requests", forks, rejected)
	}
}

func TestPartsOfALineageFitTogether(t *testing.T) {
	t.Parallel()
	forEachPair(t, true, func(m *model, p, _ peer) {
		whole := p.lineage()
		cut := m.random.Uint64N(whole.Last + 1)
		joined := whole.Until(cut).Extend(whole.Since(cut))
		joined.Committed = whole.Committed
		parsed, ok := lineage.Parse(whole.Append(nil))
		if !ok || !reflect.DeepEqual(parsed, whole) || !reflect.DeepEqual(joined, whole) {
			t.Errorf("%+v is parsed as %+v, and joined at %d as %+v", whole, parsed, cut, joined)
		}
	})
}

func TestOldestTermsBecomeUnknown(t *testing.T) {
	t.Parallel()
	var l lineage.Lineage
	for i := range uint64(1100) {
		l = l.Add(lineage.Term{Number: i + 1, First: i + 1, ID: 1}, i+1)
	}
	if _, ok := lineage.Parse(l.Append(nil)); !ok || l.At(76).Number != 0 || l.At(77).Number != 77 {
		t.Errorf("entry 76 is of %+v and entry 77 of %+v, and Parse returns %v", l.At(76), l.At(77), ok)
	}
}

func TestParseRejectsWhatNoLogCanHave(t *testing.T) {
	t.Parallel()
	for name, encoded := range map[string][]byte{
		"nothing":                nil,
		"a commit after the end": {5, 6},
		"half of a term":         {5, 5, 1, 1},
		"a term after the end":   {5, 5, 1, 6, 0},
		"a term at index 0":      {5, 5, 1, 0, 0},
		"terms out of order":     {5, 5, 1, 3, 0, 2, 3, 0},
	} {
		if l, ok := lineage.Parse(encoded); ok {
			t.Errorf("%s: got %+v", name, l)
		}
	}
}
