package check

import (
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

// These constants repeat the guarantee of the initial registration in docs/dev/consensus.md. They are not imported
// from package session, so that a change there cannot weaken the check.
const (
	// shortcutThreshold is how many REGISTERs of each connection are always linearizable.
	shortcutThreshold = 8
	// shortcutWindow is the maximum age of the state that a later REGISTER may be acknowledged from.
	shortcutWindow = int64(250 * time.Millisecond)
	// quietPeriod is how long after the last REGISTER a peer may remove names that it has taken from /stats.
	quietPeriod = int64(1500 * time.Millisecond)
	// verifyDelay is how long a peer may take to queue the trailing barrier. It exceeds any pause of the peer that a
	// busy connection survives.
	verifyDelay = int64(2 * time.Second)
)

// mayShortcut reports whether the peer was allowed to acknowledge op without a read barrier.
func mayShortcut(op *history.Op) bool {
	return op.Initial && op.N > shortcutThreshold && op.Outcome == history.OK
}

// synchronizes reports whether the response to op implies that the peer has finished all work queued before it.
func synchronizes(op *history.Op) bool { return op.Outcome == history.OK && !mayShortcut(op) }

// lists reports whether the nsqd's /stats had the name during the connection.
func (c *connection) lists(name registry.Name) bool {
	return slices.ContainsFunc(c.Listed, func(n registry.Name) bool { return concerns(history.Register, n, name) })
}

// judgeShortcuts checks that no delete that was acknowledged before a REGISTER wins over it.
func (v *Verdict) judgeShortcuts(h *history.History, cs *connections, held *timeline) {
	floors := h.Floors(0)
	for _, c := range cs.byHost {
		for i, op := range c.ops {
			if !mayShortcut(op) {
				continue
			}
			at := place{c.holder(), nameOf(op)}
			if !held.was(at, true, floors[op], op.Index) {
				v.ShortcutRaces++
			}
			if by, ok := verifiedBy(op, c.ops[i+1:]); ok && !held.was(at, true, floors[op], by) {
				v.violation("%s: lost to an earlier delete: not registered from index %d to %d",
					describe(op), floors[op], by)
			}
		}
	}
}

// verifiedBy returns the index by which the trailing barrier of op must have taken effect. There is none if the
// connection ended or withdrew the name first. It takes the second late response, because the first command may have
// reached a paused peer before the peer's timer fired.
func verifiedBy(op *history.Op, later []*history.Op) (index uint64, ok bool) {
	late := 0
	for _, next := range later {
		if next.Kind == history.Unregister && concerns(next.Kind, nameOf(next), nameOf(op)) {
			break
		}
		if synchronizes(next) && next.Call > op.Return+verifyDelay {
			if late++; late == 2 {
				return next.Index, true
			}
		}
	}
	return 0, false
}

// takeInitial uses up a cause for a Register command that only the initial registration gives: one for each name in
// /stats, and one for each trailing barrier.
func (d *causes) takeInitial(by int64, at place, list []*connection) bool {
	for _, c := range list {
		var candidates []cause
		if c.Identify <= by && c.lists(at.name) {
			candidates = append(candidates, cause{lister: c, opened: d.opened[at.holder], place: at})
		}
		for _, op := range c.topics[at.name.Topic] {
			if mayShortcut(op) && op.Call <= by && concerns(op.Kind, nameOf(op), at.name) {
				candidates = append(candidates, cause{op: op, opened: d.opened[at.holder], place: at})
			}
		}
		for _, candidate := range candidates {
			if !d.used[candidate] {
				d.used[candidate] = true
				return true
			}
		}
	}
	return false
}
