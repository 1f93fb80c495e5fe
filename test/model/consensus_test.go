package model_test

import (
	"context"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/orphans"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// inactiveTimeout is shorter than the product's default, so that short histories reach it.
	inactiveTimeout   = 60 * time.Second
	returnGrace       = 45 * time.Second
	tombstoneLifetime = 45 * time.Second
	// maxSlowDelay is the longest that a message between peers takes while the cluster is slow.
	maxSlowDelay = 1500 * time.Millisecond
)

// consensus stands in for Raft. There is one log and one state machine, of which each peer sees an earlier version.
type consensus struct {
	fsm    *fsm.FSM
	log    []*entry // The entry with index i is log[i-1].
	head   *version // The state after the last entry.
	term   uint64
	leader *node              // It is nil during an election or outage.
	depose context.CancelFunc // It stops the leader's duties.

	// These count the faults in progress. In an outage no election succeeds. In a stall only commits wait.
	outages, stalls, slowdowns int
	changedAt                  time.Duration // When a fault of the cluster last started or ended.
}

func newConsensus(state *fsm.FSM) consensus { return consensus{fsm: state, head: pin(state)} }

func (c *consensus) index() uint64 { return uint64(len(c.log)) }

// lists reports whether a lookup of a topic returns an nsqd now.
func (c *consensus) lists(id registry.ProducerID, topic string) bool {
	t, _ := c.head.Topic(topic)
	return slices.ContainsFunc(t.Producers, func(p registry.ProducerInfo) bool { return p.ID() == id })
}

// entry is a committed log entry.
type entry struct {
	raft.Log
	at      time.Duration
	batch   fsm.Batch
	result  fsm.BatchResult
	changes []registry.Command // The commands that changed the registry.
}

func (e *entry) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "entry %d from %s:", e.Index, e.batch.Origin)
	if e.result.Stale || e.result.Index != e.Index {
		return b.String() + " a duplicate"
	}
	for i, c := range e.batch.Commands {
		outcome := "unchanged"
		if r := e.result.Results[i]; r.Err() != nil {
			outcome = r.Err().Error()
		} else if r == registry.ResultChanged {
			outcome = "changed"
		}
		fmt.Fprintf(&b, "\n%15s%s: %s", "", describe(c), outcome)
	}
	return b.String()
}

func describe(c registry.Command) string {
	if guarded, ok := c.(registry.UnlessDeleted); ok {
		return fmt.Sprintf("%s unless deleted after %d", describe(guarded.Command), guarded.After)
	}
	return strings.TrimPrefix(fmt.Sprintf("%T%v", c, c), "registry.")
}

// unguarded returns a command without its condition.
func unguarded(c registry.Command) registry.Command {
	if guarded, ok := c.(registry.UnlessDeleted); ok {
		return guarded.Command
	}
	return c
}

// version is the state at one log index. It keeps a read transaction open until the last reference is released.
type version struct {
	*store.View
	index uint64
	refs  int
	close func()
}

func pin(state *fsm.FSM) *version {
	next, stop := iter.Pull(func(yield func(*store.View) bool) {
		_ = state.View(func(v *store.View) error { yield(v); return nil }) // oracle.checkState reports a damaged state.
	})
	view, _ := next()
	index, _ := view.Applied()
	return &version{View: view, index: index, refs: 1, close: stop}
}

func (v *version) retain() *version {
	v.refs++
	return v
}

func (v *version) release() {
	if v.refs--; v.refs == 0 {
		v.close()
	}
}

// commit appends a batch to the log and applies it. The peers follow a little later.
func (w *world) commit(b fsm.Batch, proposedAt time.Duration) fsm.BatchResult {
	data, err := fsm.EncodeBatch(b)
	if err != nil {
		w.failf("cannot encode %+v: %v", b, err)
		return fsm.BatchResult{Stale: true}
	}
	e := &entry{Log: raft.Log{Index: w.index() + 1, Term: w.term, Type: raft.LogCommand, Data: data}, batch: b}
	e.at, w.log = w.now(), append(w.log, e)
	var applied bool
	if e.result, applied = w.fsm.Apply(&e.Log).(fsm.BatchResult); !applied {
		return fsm.BatchResult{Stale: true} // OnFatal has reported it.
	}
	w.head.release()
	w.head = pin(w.fsm)
	w.notef("%v", e)
	w.oracle.committed(e, proposedAt)
	for _, p := range w.peers {
		if n := p.node; n == w.leader {
			n.catchUp()
		} else if n != nil {
			n.catchUpSoon()
		}
	}
	return e.result
}

// delay returns how long a message between peers takes.
func (w *world) delay(salt string) time.Duration {
	if w.slowdowns > 0 {
		return w.between(100*time.Millisecond, maxSlowDelay, salt)
	}
	return w.between(time.Millisecond, 20*time.Millisecond, salt)
}

// quorum returns the peers that reach each other, or nil if they cannot have a leader.
func (w *world) quorum() (nodes []*node) {
	for _, p := range w.peers {
		if p.connected() {
			nodes = append(nodes, p.node)
		}
	}
	if w.outages > 0 || len(nodes) <= len(w.peers)/2 {
		return nil
	}
	return nodes
}

// clusterChanged must be called whenever a fault of the cluster starts or ends.
func (w *world) clusterChanged() {
	w.changedAt = w.now()
	if l := w.leader; l != nil && (l.dead || l.partitions > 0 || w.quorum() == nil) {
		w.notef("%s loses leadership", l.id)
		time.AfterFunc(w.between(0, time.Second, "depose"), w.depose) // It may not notice at once.
		w.leader, l.ledUntil = nil, w.index()
	}
	if w.leader == nil {
		w.after(w.between(300*time.Millisecond, 3*time.Second, "election"), w.elect)
	}
	for _, p := range w.peers {
		if p.node != nil {
			p.node.updateContact()
		}
	}
}

func (w *world) elect() {
	nodes := w.quorum()
	if w.leader != nil || nodes == nil {
		return
	}
	leader := nodes[w.draw(int64(len(nodes)), "elect")]
	ctx, cancel := context.WithCancel(leader.ctx)
	w.term++
	w.leader, w.depose = leader, cancel
	w.notef("%s leads in term %d", leader.id, w.term)
	raise := registry.RaiseFormat{Format: fsm.NewestFormat, Release: "model"}
	w.commit(fsm.Batch{Commands: []registry.Command{registry.Noop{}, raise}}, w.now())
	w.clusterChanged()

	orphaned := orphans.Duty{
		Term: w.term, Timeout: inactiveTimeout, Grace: returnGrace, Log: slog.New(slog.DiscardHandler),
		View: leader.View, LastWithdrawal: leader.withdrawals.Last, Publish: func([]orphans.Group) {},
		Ask: func(context.Context) map[registry.NodeID]orphans.Peer {
			w.mu.Lock()
			defer w.mu.Unlock()
			return w.statuses(leader)
		},
		End: func(ctx context.Context, commands []registry.Command) bool {
			_, _, err := leader.Propose(ctx, commands...)
			return err == nil
		},
	}
	w.goroutines.Go(func() { orphaned.Run(ctx) })
	leader.terms.Add(1)
	w.goroutines.Go(func() {
		defer leader.terms.Add(-1)
		leader.duties.Lead(ctx, orphaned.Term)
	})
}

// statuses returns what a leader learns when it queries the peers.
func (w *world) statuses(leader *node) map[registry.NodeID]orphans.Peer {
	statuses := make(map[registry.NodeID]orphans.Peer, len(w.peers))
	for _, p := range w.peers {
		var status orphans.Peer
		timedOut := w.slowdowns > 0 && w.oneIn(4, string(p.id))
		if p.node == leader || p.connected() && leader.partitions == 0 && !timedOut {
			status = orphans.Peer{Alive: true, Epoch: p.node.epoch, Unavailable: p.node.Serving() != nil}
		}
		statuses[p.id] = status
	}
	return statuses
}
