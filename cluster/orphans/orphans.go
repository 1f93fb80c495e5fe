// Package orphans ends the sessions whose connections are gone, because their peer is
// lost or has restarted. The leader runs it during its term.
//
// It does not know how peers are reached or how a command is committed: Duty has a
// function for each. A new leader counts from zero, which can only lengthen the time
// that a session stays.
package orphans

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// checksPerTimeout is how often, within the inactive time, the leader asks each
	// peer whether it is there.
	checksPerTimeout = 20
	// checkAgain is how often a group that was ended is looked at again.
	checkAgain = 10 * time.Second
	// answerWithin is how long Duty.Ask takes at most.
	answerWithin = 500 * time.Millisecond
)

// Peer is what the leader knows about a peer that may have sessions.
type Peer struct {
	Alive bool   // it answered
	Epoch uint64 // that it named, 0 if none
	// Unavailable is set if the peer responded that it cannot serve.
	Unavailable bool
}

func (p Peer) serves() bool { return p.Alive && !p.Unavailable }

// Group is the sessions of a peer from before Epoch.
type Group struct {
	Peer   registry.NodeID
	Epoch  uint64 // sessions of this start and later are no orphans; all are if 0
	EndsIn time.Duration
}

// Has reports whether a session belongs to the group.
func (g Group) Has(id registry.SessionID) bool {
	return id.Node == g.Peer && (g.Epoch == 0 || id.Epoch < g.Epoch)
}

// Duty is what the leader does about orphans during one term.
type Duty struct {
	Term uint64
	// Timeout is how long the sessions of a lost peer stay, Grace how long those of a
	// peer's earlier starts do after its return.
	Timeout, Grace time.Duration
	Log            *slog.Logger

	Ask     func(context.Context) map[registry.NodeID]Peer // within answerWithin
	Publish func([]Group)                                  // those that are orphans, or would be if there were any
	View    func(func(*store.View) error) error
	// End proposes commands and returns whether they are known to be committed.
	End func(context.Context, []registry.Command) bool
	// LastWithdrawal returns an nsqd's latest withdrawal, or the zero value. If it is nil,
	// sessions are closed only after Timeout or Grace.
	LastWithdrawal func(registry.ProducerID) Withdrawal
}

// Run checks again and again until ctx ends.
func (d Duty) Run(ctx context.Context) {
	every := min(max(d.Timeout/checksPerTimeout, 10*time.Millisecond), time.Second)
	w, empty := newWatch(d.Timeout, d.Grace, 2*(every+answerWithin)), map[registry.NodeID]batch{}
	early := &superseded{duty: d, suspects: map[registry.NodeID]*suspect{}}
	for {
		peers := d.Ask(ctx)
		groups := w.observe(time.Now(), peers)
		d.Publish(groups)
		if d.LastWithdrawal != nil {
			early.check(ctx, peers)
		}
		if due := w.due(groups); len(due) > 0 && !d.endGroups(ctx, due, empty) {
			w.ended = nil // try again at the next check
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(every):
		}
	}
}

// batch is the last one of a peer that may have opened a session of a group.
type batch struct{ epoch, index uint64 }

func lastBatch(v *store.View, g Group) batch {
	epoch, _, _, index, _ := v.Origin(g.Peer)
	if g.Epoch > 0 && epoch >= g.Epoch { // those of earlier starts are ignored from then on
		index = 0
	}
	return batch{g.Epoch, index}
}

// endGroups ends the sessions of groups and reports whether that is known to be done.
// empty holds the last batch of each group that had none. The sessions are read only if
// another group is due, or a batch has come since.
func (d Duty) endGroups(ctx context.Context, groups []Group, empty map[registry.NodeID]batch) (done bool) {
	ends, last := map[registry.NodeID][]registry.Command{}, map[registry.NodeID]batch{}
	err := d.View(func(v *store.View) error {
		groups = slices.DeleteFunc(slices.Clone(groups), func(g Group) bool {
			last[g.Peer] = lastBatch(v, g)
			return empty[g.Peer] == last[g.Peer]
		})
		if len(groups) == 0 {
			return nil
		}
		for _, s := range v.Sessions() {
			if slices.ContainsFunc(groups, func(g Group) bool { return g.Has(s.ID) }) {
				ends[s.ID.Node] = append(ends[s.ID.Node], registry.EndOrphan{Session: s.ID, Producer: s.Producer, Term: d.Term})
			}
		}
		return nil
	})
	if err != nil {
		d.Log.Error("cannot remove the nsqds of lost peers from lookups yet, trying again", "err", err)
		return false
	}
	done = true
	for _, g := range groups {
		if len(ends[g.Peer]) == 0 {
			empty[g.Peer] = last[g.Peer]
			continue
		}
		d.Log.Warn("peer restarted or stayed down: removing its nsqds that have not reconnected",
			"peer", g.Peer, "sessions", len(ends[g.Peer]), "before_epoch", g.Epoch)
		done = d.End(ctx, ends[g.Peer]) && done
	}
	return done
}

// watch measures for how long peers are gone. Time counts only as far as the leader
// checked: after a pause of the leader, in which nobody could have come back, not more
// than longestStep has passed.
type watch struct {
	timeout, grace time.Duration
	longestStep    time.Duration
	last, now      time.Time // of the latest check: on the clock, and as counted
	peers          map[registry.NodeID]heard
	ended          []Group // that were due at endedAt
	endedAt        time.Time
}

// heard is what the leader heard of a peer.
type heard struct {
	missed   time.Time     // since when it does not answer, zero if it does
	epoch    uint64        // of its latest start that was seen
	answered time.Duration // since that start was first seen
}

func newWatch(timeout, grace, longestStep time.Duration) *watch {
	return &watch{timeout: timeout, grace: grace, longestStep: longestStep, peers: map[registry.NodeID]heard{}}
}

// observe takes in which peers answered and returns the groups of sessions that are, or
// would be, orphans. Those with EndsIn 0 are due.
func (w *watch) observe(clock time.Time, peers map[registry.NodeID]Peer) []Group {
	if w.last.IsZero() {
		w.last, w.now = clock, clock
	}
	step := min(clock.Sub(w.last), w.longestStep)
	w.now = w.now.Add(step)
	w.last = clock
	before := w.peers
	w.peers = map[registry.NodeID]heard{} // peers that nobody asks any more are forgotten
	var groups []Group
	for node, p := range peers {
		h := before[node]
		switch {
		case !p.Alive:
			if h.missed.IsZero() {
				h.missed = w.now
			}
			groups = append(groups, Group{Peer: node, EndsIn: max(w.timeout-w.now.Sub(h.missed), 0)})
		case p.Epoch > h.epoch:
			h = heard{epoch: p.Epoch}
		case h.missed.IsZero():
			// Time counts only between two checks that the peer answered: what its
			// nsqds declare again is not committed before.
			h.answered += step
		default:
			h.missed = time.Time{}
		}
		if p.Alive && h.epoch > 0 {
			groups = append(groups, Group{Peer: node, Epoch: h.epoch, EndsIn: max(w.grace-h.answered, 0)})
		}
		w.peers[node] = h
	}
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Compare(a.Peer, b.Peer) })
	return groups
}

// due returns the groups that are due, unless it returned the same ones lately. Once is
// not enough: a batch of the lost peer may be committed late and bring a session that is
// an orphan from the start.
func (w *watch) due(groups []Group) (due []Group) {
	for _, g := range groups {
		if g.EndsIn == 0 {
			due = append(due, g)
		}
	}
	if slices.Equal(due, w.ended) && w.now.Sub(w.endedAt) < checkAgain {
		return nil
	}
	w.ended, w.endedAt = due, w.now
	return due
}
