package discovery

import (
	"math/rand/v2"
	"slices"
)

// groups sorts the targets by zone and state, so that choosing one does not depend on their number.
type groups struct {
	local, remote zoneGroups // Without Options.Zone, all targets are local.
	ejected       group
}

type zoneGroups struct {
	idle, connecting, ready, recovering group
}

func (g *groups) of(state State, isLocal bool) *group {
	zone := &g.remote
	if isLocal {
		zone = &g.local
	}
	switch state {
	case StateIdle:
		return &zone.idle
	case StateConnecting:
		return &zone.connecting
	case StateReady:
		return &zone.ready
	case StateRecovering:
		return &zone.recovering
	default:
		return &g.ejected
	}
}

// zones returns the zones in the order of preference.
func (g *groups) zones() [2]*zoneGroups { return [2]*zoneGroups{&g.local, &g.remote} }

// next returns an eligible target in any state, or nil.
func (g *groups) next(isEligible func(*target) bool) *target {
	for _, zone := range g.zones() {
		for _, members := range []*group{&zone.ready, &zone.recovering, &zone.connecting, &zone.idle} {
			if t := members.next(isEligible); t != nil {
				return t
			}
		}
	}
	return g.ejected.next(isEligible)
}

// group is a set of targets that take turns. Adding and removing one takes constant time.
type group struct {
	members []*target
	cursor  int // cursor is the position of the member that was returned last.
}

func (g *group) add(t *target) {
	t.group, t.position = g, len(g.members)
	g.members = append(g.members, t)
}

func (g *group) remove(t *target) {
	last := len(g.members) - 1
	g.members[t.position] = g.members[last]
	g.members[t.position].position = t.position
	g.members[last] = nil
	g.members = g.members[:last]
	t.group = nil
}

func (g *group) has(isEligible func(*target) bool) bool {
	return slices.ContainsFunc(g.members, isEligible)
}

// next returns the next member in turn that is eligible, or nil.
func (g *group) next(isEligible func(*target) bool) *target {
	for range g.members {
		g.cursor = (g.cursor + 1) % len(g.members)
		if t := g.members[g.cursor]; isEligible(t) {
			return t
		}
	}
	return nil
}

// nextLessLoaded is next, but returns a random other member if that has less load. A slow nsqd thus gets fewer
// messages, even before it is ejected.
func (g *group) nextLessLoaded(isEligible func(*target) bool) *target {
	t := g.next(isEligible)
	if t == nil || len(g.members) == 1 {
		return t
	}
	load := t.load()
	if load == 0 {
		return t
	}
	other := g.members[(t.position+1+rand.IntN(len(g.members)-1))%len(g.members)]
	if other.load() < load && isEligible(other) {
		return other
	}
	return t
}
