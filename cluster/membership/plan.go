package membership

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/registry"
)

// Plan is what a peer that belongs to no cluster does next.
type Plan struct {
	Join    []Member          // ask these members of a cluster to let this peer join
	Create  []registry.NodeID // or the first of these peers creates a cluster of exactly these, if all agree
	Waiting error             // or wait, and for what
}

// Plan decides by what gossip sees now. A peer joins a cluster that it has admitted. With
// -bootstrap-expect=N it else takes part in creating one, if N new peers with the same N
// are in sight: of more, those with the lowest ids.
//
// Two groups that do not see each other must not both create one. Peers agree to one
// group only, so it is enough that any two have a peer in common: N must be a majority
// of all peers that this one knows of. So a cluster of one is for a peer without -join, or
// whose -join leads to itself alone.
func (g *Gossip) Plan() Plan {
	var p Plan
	self := g.cfg.Self()
	if len(g.cfg.Join) == 0 && self.Expect <= 1 {
		return Plan{Create: []registry.NodeID{self.ID}}
	}
	g.mu.Lock()
	dialed, ignored := g.dialed, g.ignoredLocked()
	g.mu.Unlock()
	clusters := map[string][]registry.NodeID{}
	var candidates []registry.NodeID
	var others []string // new peers that do not count
	expecting := 0
	for _, m := range g.Alive() {
		if m.Expect > 0 && m.ClusterID == "" {
			expecting++
		}
		switch {
		case m.ClusterID != "":
			clusters[m.ClusterID] = append(clusters[m.ClusterID], m.ID)
			p.Join = append(p.Join, m)
		case m.Expect == self.Expect:
			candidates = append(candidates, m.ID)
		default:
			others = append(others, fmt.Sprintf("%s has -bootstrap-expect=%d", m.ID.Name(), m.Expect))
		}
	}
	founders := candidates[:min(len(candidates), self.Expect)]
	seen, twice := map[string]bool{}, ""
	for _, id := range founders {
		if seen[id.Name()] {
			twice = id.Name()
		}
		seen[id.Name()] = true
	}
	known := max(expecting, len(g.cfg.Join))
	wait := func(format string, args ...any) {
		reasons := slices.Concat(ignored, []string{fmt.Sprintf(format, args...)}, others, dialed.absent)
		p.Waiting = errors.New(strings.Join(reasons, "; "))
	}
	switch {
	case len(clusters) > 1:
		var found []string
		for _, id := range slices.Sorted(maps.Keys(clusters)) {
			found = append(found, fmt.Sprintf("%.64s (%s)", id, Names(clusters[id])))
		}
		p.Join = nil
		wait("the peers in -join belong to two clusters. Name only those of one: %s", strings.Join(found, " and "))
	case len(p.Join) > 0:
	case self.Expect == 1 && dialed.alone:
		p.Create = []registry.NodeID{self.ID}
	case self.Expect <= 1 && len(ignored) > 0:
		wait("no other cluster responds at -join=%s", strings.Join(g.cfg.Join, ","))
	case self.Expect == 0:
		wait("no member of a cluster answers at -join=%s", strings.Join(g.cfg.Join, ","))
	case self.Expect == 1:
		wait("no member of a cluster answers at -join=%s; to create a cluster with this peer, start it without -join", strings.Join(g.cfg.Join, ","))
	case 2*self.Expect <= known:
		wait("-bootstrap-expect=%d is no majority of %d peers, so two clusters could form: start all with -bootstrap-expect=%d", self.Expect, known, known/2+1)
	case len(founders) < self.Expect:
		wait("found %d of %d expected peers: %s", len(founders), self.Expect, Names(founders))
		p.Waiting = fmt.Errorf("%w. Start the others, or correct -join or -bootstrap-expect", p.Waiting)
	case twice != "":
		wait("two peers are named %s: give one of them another -node-name, and an empty -data-path", twice)
	case !dialed.done:
		wait("looking for a cluster at -join=%s", strings.Join(g.cfg.Join, ","))
	default:
		p.Create = founders
	}
	return p
}

// Names lists peers in a sentence.
func Names(ids []registry.NodeID) string {
	var names []string
	for _, id := range ids {
		names = append(names, id.Name())
	}
	return strings.Join(names, ", ")
}
