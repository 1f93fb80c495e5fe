// Package orphans closes the sessions that a failed or restarted peer has left in the registry. That
// runs on the leader. The restarted peer itself tracks which of its nsqds have yet to return.
//
// An orphan is closed after a timeout, or sooner if other peers have newer information about its
// nsqd. A new leader restarts the timeouts, which can only keep a session longer.
package orphans

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// checksPerTimeout is how often the leader queries each peer within Duty.Timeout, at least.
	checksPerTimeout = 20
	// recheckInterval is how often an expired group is checked for sessions that were committed
	// late.
	recheckInterval = 10 * time.Second
	// defaultAskTimeout is the default of Duty.AskTimeout.
	defaultAskTimeout = 500 * time.Millisecond
)

// Peer is what the leader knows about a peer that may have sessions.
type Peer struct {
	Alive bool   // Alive is set if the peer responded.
	Epoch uint64 // Epoch is the number of its current start, or 0 if unknown.
	// Unavailable is set if the peer responded that it cannot serve.
	Unavailable bool
}

func (p Peer) serves() bool { return p.Alive && !p.Unavailable }

// Group identifies the sessions that a peer opened before Epoch, or all its sessions if Epoch is 0.
type Group struct {
	Peer   registry.NodeID
	Epoch  uint64
	EndsIn time.Duration
}

// Has reports whether a session belongs to the group.
func (g Group) Has(id registry.SessionID) bool {
	return id.Node == g.Peer && (g.Epoch == 0 || id.Epoch < g.Epoch)
}

// NSQDs yields the nsqds that have a session in the group.
func (g Group) NSQDs(v *store.View) iter.Seq[registry.ProducerID] { return v.NSQDsAt(g.Peer, g.Epoch) }

// sessionOf returns the one of an nsqd's sessions that belongs to the group.
func (g Group) sessionOf(sessions []registry.SessionState) (id registry.SessionID, found bool) {
	for _, s := range sessions {
		if g.Has(s.ID) {
			return s.ID, true
		}
	}
	return id, false
}

// Duty is the leader's task of closing orphans: nsqd sessions that a failed or restarted peer has left in the
// registry. It lasts for one term.
type Duty struct {
	Term uint64
	// Timeout is how long the sessions of an unreachable peer are kept. Grace is how long a
	// restarted peer's old sessions are kept.
	Timeout, Grace time.Duration
	// AskTimeout is the longest that Ask takes. The default is 500 ms.
	AskTimeout time.Duration
	Log        *slog.Logger

	Ask     func(context.Context) map[registry.NodeID]Peer // Ask queries all peers that may have sessions.
	Publish func([]Group)                                  // Publish receives the groups that may have sessions.
	View    func(func(*store.View) error) error
	// End proposes commands and returns whether they are known to be committed.
	End func(context.Context, []registry.Command) bool
	// LastWithdrawal returns an nsqd's latest withdrawal, or the zero value. If it is nil,
	// sessions are closed only after Timeout or Grace.
	LastWithdrawal func(registry.ProducerID) Withdrawal
}

// Run checks for orphans periodically until ctx is done.
func (d Duty) Run(ctx context.Context) {
	d.AskTimeout = cmp.Or(d.AskTimeout, defaultAskTimeout)
	interval := min(max(d.Timeout/checksPerTimeout, 10*time.Millisecond), time.Second)
	w, empty := newWatch(d.Timeout, d.Grace, 2*(interval+d.AskTimeout)), map[registry.NodeID]Group{}
	early := &superseded{duty: d, suspects: map[registry.NodeID]*suspect{}}
	for {
		peers := d.Ask(ctx)
		groups := w.observe(time.Now(), peers)
		for _, g := range groups {
			if g.EndsIn > 0 { // The peer has restarted or failed again, so it may have new orphans.
				delete(empty, g.Peer)
			}
		}
		d.Publish(slices.DeleteFunc(slices.Clone(groups), func(g Group) bool { return empty[g.Peer] == g }))
		if d.LastWithdrawal != nil {
			early.check(ctx, peers)
		}
		if due := w.due(groups); len(due) > 0 && !d.endGroups(ctx, due, empty) {
			w.ended = nil // Retry at the next check.
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
	}
}

// endGroups closes the sessions of groups, and reports whether that is committed. It records in empty which of the
// groups had no sessions.
func (d Duty) endGroups(ctx context.Context, groups []Group, empty map[registry.NodeID]Group) (done bool) {
	ends := map[registry.NodeID][]registry.Command{}
	err := d.View(func(v *store.View) error {
		for _, g := range groups {
			for nsqd := range g.NSQDs(v) {
				_, sessions, _ := v.Producer(nsqd)
				orphan, _ := g.sessionOf(sessions)
				end := registry.EndOrphan{Session: orphan, Producer: nsqd, Term: d.Term, Lost: true}
				ends[g.Peer] = append(ends[g.Peer], end)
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
			empty[g.Peer] = g
			continue
		}
		delete(empty, g.Peer)
		d.Log.Warn("peer restarted or stayed down: removing the nsqds that have no other session",
			"peer", g.Peer, "sessions", len(ends[g.Peer]), "before_epoch", g.Epoch)
		done = d.End(ctx, ends[g.Peer]) && done
	}
	return done
}

// watch measures how long peers have been unreachable. At most maxStep counts between two checks,
// because no peer could have responded while the leader itself was paused.
type watch struct {
	timeout, grace time.Duration
	maxStep        time.Duration
	last, now      time.Time // The time of the latest check, with and without pauses.
	peers          map[registry.NodeID]peerRecord
	ended          []Group // The result of due at endedAt.
	endedAt        time.Time
}

// peerRecord is what the leader has observed of one peer.
type peerRecord struct {
	downSince time.Time     // Zero while the peer responds.
	epoch     uint64        // The highest epoch seen.
	uptime    time.Duration // How long it has been reachable in that epoch.
}

func newWatch(timeout, grace, maxStep time.Duration) *watch {
	return &watch{timeout: timeout, grace: grace, maxStep: maxStep, peers: map[registry.NodeID]peerRecord{}}
}

// observe records the result of a check and returns the groups of orphans, which may be empty. A
// group has expired if its EndsIn is 0.
func (w *watch) observe(clock time.Time, peers map[registry.NodeID]Peer) []Group {
	if w.last.IsZero() {
		w.last, w.now = clock, clock
	}
	step := min(clock.Sub(w.last), w.maxStep)
	w.now = w.now.Add(step)
	w.last = clock
	before := w.peers
	w.peers = map[registry.NodeID]peerRecord{} // This forgets peers that are no longer queried.
	var groups []Group
	for node, p := range peers {
		h := before[node]
		switch {
		case !p.Alive:
			if h.downSince.IsZero() {
				h.downSince = w.now
			}
			groups = append(groups, Group{Peer: node, EndsIn: max(w.timeout-w.now.Sub(h.downSince), 0)})
		case p.Epoch > h.epoch:
			h = peerRecord{epoch: p.Epoch}
		case h.downSince.IsZero():
			// The grace period runs only while the peer is reachable, because only then can it
			// commit what its nsqds register.
			h.uptime += step
		default:
			h.downSince = time.Time{}
		}
		if p.Alive && h.epoch > 0 {
			groups = append(groups, Group{Peer: node, Epoch: h.epoch, EndsIn: max(w.grace-h.uptime, 0)})
		}
		w.peers[node] = h
	}
	slices.SortFunc(groups, func(a, b Group) int { return cmp.Compare(a.Peer, b.Peer) })
	return groups
}

// due returns the expired groups, but repeats the same result only once per recheckInterval.
func (w *watch) due(groups []Group) (due []Group) {
	for _, g := range groups {
		if g.EndsIn == 0 {
			due = append(due, g)
		}
	}
	if slices.Equal(due, w.ended) && w.now.Sub(w.endedAt) < recheckInterval {
		return nil
	}
	w.ended, w.endedAt = due, w.now
	return due
}
