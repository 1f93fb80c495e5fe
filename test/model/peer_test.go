package model_test

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/orphans"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// These are the timeouts after which cluster.Node considers itself unavailable.
const (
	barrierTimeout = time.Second
	commitTimeout  = 3 * time.Second
)

// peer is what outlasts the restarts of a lookupd.
type peer struct {
	w          *world
	id         registry.NodeID
	node       *node // It is nil while the peer is down.
	partitions int   // The number of faults that cut it off from the other peers.

	starts   uint64
	snapshot *version
	logged   uint64 // The highest index that it has ever applied.
}

func (p *peer) connected() bool { return p.node != nil && p.partitions == 0 }

// node is one run of a peer. It stands in for cluster.Node.
type node struct {
	*peer
	epoch           uint64
	manager         *session.Manager
	duties          *duty.Duties
	terms           atomic.Int32 // The number of terms in which it believes that it leads.
	withdrawals     orphans.Withdrawals
	ctx             context.Context
	cancel          context.CancelFunc
	dead            bool
	repairs         bool   // It runs with -repair-channels.
	repairsStarting bool   // It runs with -repair-starting-nsqds.
	ledUntil        uint64 // The last index of the log when it lost leadership.
	turns           int    // The number of its requests that the load balancer has passed on.
	// readViaBalancer has the nsqd to which the load balancer has passed its latest read of each topic.
	readViaBalancer map[string]*nsqd

	state        *version
	appliedTimes []time.Duration // When it applied each entry, or 0 if that was in its snapshot.
	applied      chan struct{}   // It is closed and replaced when the state advances.
	following    bool            // A call of catchUp is scheduled.
	unapplied    fsm.Deletions   // The deletions between the snapshot and the end of the log, until the node is ready.
	queue        []*proposal
	wake         signal // It wakes runProposer.
	availability
}

// availability follows the contact with the leader, with the delays of a real peer.
type availability struct {
	inContact   bool
	contactAt   time.Duration // When it last regained contact.
	leaderUntil time.Duration // Until then it still believes in a leader that it has lost.
	// The product reads these with its own mutex held. A time is 0 if nothing is pending.
	ready                    atomic.Bool
	barrierSince, batchSince atomic.Int64
}

var _ session.Cluster = (*node)(nil)

// start starts the peer from its snapshot, unless it is running.
func (p *peer) start() {
	if p.node != nil {
		return
	}
	w := p.w
	p.starts++
	n := &node{peer: p, epoch: p.starts, state: p.snapshot.retain(), wake: newSignal()}
	n.appliedTimes, n.applied = make([]time.Duration, p.snapshot.index), make(chan struct{})
	n.readViaBalancer = map[string]*nsqd{}
	n.ctx, n.cancel = context.WithCancel(w.ctx)
	n.barrierSince.Store(int64(w.now()))
	for _, e := range w.log[p.snapshot.index:p.logged] {
		n.unapplied.Add(&e.Log)
	}
	n.repairs, n.repairsStarting = p.drawRepairFlags()
	locator := nsqapi.NewLocator(nsqapi.LocatorConfig{Network: network{n}})
	n.manager = session.NewManager(session.Config{
		Node: p.id, Epoch: n.epoch, InactiveTimeout: inactiveTimeout, Cluster: n,
		Verifier: locator, WaitForCommit: w.waitMode, RepairChannels: n.repairs, RepairStarting: n.repairsStarting,
		Limits: session.LimitsFor(session.DefaultRegistrations), Logger: slog.New(slog.DiscardHandler),
	})
	n.manager.Start()
	n.duties = duty.New(duty.Config{
		Cluster: n, Log: slog.New(slog.DiscardHandler), IsLeader: func() bool { return n.terms.Load() > 0 },
		OnRepair:          func(registry.RepairStep) {},
		TombstoneLifetime: tombstoneLifetime, InactiveTimeout: inactiveTimeout, RepairChannels: n.repairs,
		NSQDs: locator, EmptyProbe: network{n}.emptyProbe, LastPing: n.manager.LastPing,
	})
	w.goroutines.Go(func() { n.duties.WatchDrains(n.ctx) })
	p.node = n
	w.notef("%s starts with a snapshot at %d and a log up to %d, -repair-channels=%t, -repair-starting-nsqds=%t",
		p.id, p.snapshot.index, p.logged, n.repairs, n.repairsStarting)
	w.spawn(n.runProposer)
	w.clusterChanged()
}

// kill ends the peer as SIGKILL does, unless it is down.
func (p *peer) kill() {
	w, n := p.w, p.node
	if n == nil {
		return
	}
	w.notef("%s is killed", p.id)
	p.node, n.dead = nil, true
	n.cancel()
	n.state.release()
	n.wake.notify()
	for _, nsqd := range w.nsqds {
		for _, c := range nsqd.links[p].conns {
			c.reset()
		}
	}
	w.goroutines.Go(n.manager.Close)
	w.clusterChanged()
}

func (n *node) reachesLeader() bool { return !n.dead && n.partitions == 0 && n.w.leader != nil }

func (n *node) updateContact() {
	w, salt := n.w, string(n.id)
	switch reaches := n.reachesLeader(); {
	case reaches && !n.inContact:
		n.contactAt = w.now()
		w.after(w.between(time.Millisecond, 250*time.Millisecond, salt), n.completeBarrier)
	case !reaches && n.inContact:
		n.leaderUntil = w.now() + w.between(0, 2*time.Second, salt)
		n.barrierSince.CompareAndSwap(0, int64(w.now()+w.between(0, time.Second, salt)))
	}
	n.inContact = n.reachesLeader()
	n.wake.notify()
	w.oracle.setHealthy(n, n.inContact && w.stalls == 0 && w.slowdowns == 0)
}

// completeBarrier has the effect of a successful read barrier, if the node reaches the leader.
func (n *node) completeBarrier() {
	if n.reachesLeader() {
		n.catchUp()
		n.unapplied = nil
		n.ready.Store(true)
		n.barrierSince.Store(0)
	}
}

func (n *node) catchUpSoon() {
	if n.following || !n.reachesLeader() {
		return
	}
	lag := 20 * time.Millisecond
	if n.w.oneIn(8, "lag") {
		lag = 400 * time.Millisecond
	}
	n.following = true
	n.w.after(n.w.between(time.Millisecond, lag, string(n.id)), func() {
		n.following = false
		n.catchUp()
	})
}

// catchUp applies the whole log, and sometimes takes a snapshot.
func (n *node) catchUp() {
	w := n.w
	if !n.reachesLeader() || n.state == w.head {
		return
	}
	for _, e := range w.log[n.state.index:] {
		n.appliedTimes = append(n.appliedTimes, w.now())
		for _, c := range e.changes {
			n.withdrawals.Observe(c)
		}
	}
	if w.index()-n.state.index > 3 {
		w.notef("%s catches up from %d", n.id, n.state.index)
	}
	n.state.release()
	n.state, n.logged = w.head.retain(), w.index()
	close(n.applied)
	n.applied = make(chan struct{})
	if w.oneIn(15, string(n.id)) {
		n.snapshot.release()
		n.snapshot = w.head.retain()
	}
}

// appliedAt returns the index that the node had applied at an earlier time.
func (n *node) appliedAt(t time.Duration) uint64 {
	index, _ := slices.BinarySearch(n.appliedTimes, t)
	return uint64(index)
}

// channels returns the response to /channels, as package httpapi assembles it.
func (n *node) channels(topic string) []string {
	w, local := n.w, n.manager.Local()
	n.completeBarrier()
	var channels, waiting []string
	w.outside(func() { waiting = local.WaitingChannels(topic) })
	switch {
	case n.dead:
		return nil
	case n.reachesLeader():
		channels = n.state.Channels(topic)
	default:
		channels = fallback.View{State: n.state.View, Local: local, Deleted: n.unapplied}.Channels(topic)
	}
	channels, _ = fallback.Merge(channels, waiting)
	w.oracle.checkChannels(n, topic, channels)
	return channels
}

// withPending extends the deletion of an unknown channel to the REGISTERs that peers have queued, as package httpapi
// does. It returns any other command unchanged.
func (n *node) withPending(command registry.Command) registry.Command {
	w := n.w
	d, ok := command.(registry.DeleteChannel)
	if !ok || w.head.Exists(d.Topic, d.Channel) {
		return command
	}
	listed, certain := false, true
	for _, p := range w.peers {
		if !p.connected() {
			certain = false
			continue
		}
		local := p.node.manager.Local()
		w.outside(func() { listed = listed || slices.Contains(local.WaitingChannels(d.Topic), d.Channel) })
	}
	if !listed && certain {
		return command
	}
	return registry.DeletePendingChannel{Topic: d.Topic, Channel: d.Channel, Listed: listed}
}

func (n *node) DiskLow() bool { return false }

func (n *node) HasLeader() bool {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	return n.reachesLeader() || n.w.now() < n.leaderUntil
}

func (n *node) Serving() error {
	switch {
	case !n.ready.Load():
		return cluster.ErrNotReady
	case n.UnavailableFor() > 0:
		return cluster.ErrNoQuorum
	}
	return nil
}

func (n *node) UnavailableFor() time.Duration {
	overdue := func(since *atomic.Int64, timeout time.Duration) time.Duration {
		if at := time.Duration(since.Load()); at > 0 && n.w.now()-at > timeout {
			return n.w.now() - at
		}
		return 0
	}
	return max(overdue(&n.barrierSince, barrierTimeout), overdue(&n.batchSince, commitTimeout))
}

func (n *node) View(fn func(*store.View) error) error {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	if n.dead {
		return store.ErrStateClosed
	}
	return fn(n.state.View)
}

func (n *node) WaitApplied(ctx context.Context, index uint64) error {
	n.w.mu.Lock()
	defer n.w.mu.Unlock()
	for n.state.index < index && ctx.Err() == nil {
		applied := n.applied
		n.w.outside(func() {
			select {
			case <-applied:
			case <-ctx.Done():
			}
		})
	}
	return ctx.Err()
}

func (n *node) ReadBarrier(ctx context.Context) (uint64, error) {
	w := n.w
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		delay := 250 * time.Millisecond
		if n.reachesLeader() {
			delay = w.delay(string(n.id))
		}
		w.outside(func() {
			select {
			case <-time.After(delay):
			case <-ctx.Done():
			}
		})
		if ctx.Err() != nil {
			return 0, cluster.ErrNoQuorum
		}
		if n.reachesLeader() {
			n.completeBarrier()
			return n.state.index, nil
		}
	}
}

// proposal is one call of Propose.
type proposal struct {
	ctx      context.Context
	commands []registry.Command
	at       time.Duration
	done     chan struct{}
	results  []registry.Result
	index    uint64
}

func (n *node) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	n.w.mu.Lock()
	if len(commands) == 0 || len(commands) > cluster.MaxProposalCommands {
		n.w.failf("%s proposes %d commands", n.id, len(commands))
	}
	p := &proposal{ctx: ctx, commands: slices.Clone(commands), at: n.w.now(), done: make(chan struct{})}
	n.queue = append(n.queue, p)
	n.wake.notify()
	n.w.mu.Unlock()
	select {
	case <-p.done:
		return p.results, p.index, nil
	case <-ctx.Done():
		return nil, 0, cluster.ErrNoQuorum
	case <-n.ctx.Done():
		return nil, 0, cluster.ErrStopped
	}
}

// runProposer commits one batch at a time, while the next one forms.
func (n *node) runProposer() {
	w := n.w
	for number := uint64(1); !n.dead; number++ {
		w.wait(n.wake, nil, func() bool { return n.dead || len(n.queue) > 0 })
		n.batchSince.Store(int64(w.now()))
		w.wait(n.wake, nil, func() bool { return n.dead || n.reachesLeader() })
		w.sleep(time.Microsecond) // Proposals of the same instant share a batch, whatever their order.
		proposals := slices.DeleteFunc(n.queue, func(p *proposal) bool { return p.ctx.Err() != nil })
		n.queue = nil
		b := fsm.Batch{Format: fsm.NewestFormat, Origin: n.id, Epoch: n.epoch, Number: number}
		for _, p := range proposals {
			b.Commands = append(b.Commands, p.commands...)
		}
		for len(proposals) > 0 && !n.dead {
			if result, ok := n.forward(b, proposals[0].at); ok {
				for _, p := range proposals {
					p.results, p.index = result.Results[:len(p.commands)], result.Index
					result.Results = result.Results[len(p.commands):]
					close(p.done)
				}
				break
			}
			w.wait(n.wake, nil, func() bool { return n.dead || n.reachesLeader() })
		}
		n.batchSince.Store(0)
	}
}

// forward makes one attempt to commit a batch. If it fails, the batch may be committed all the same, even later.
func (n *node) forward(b fsm.Batch, proposedAt time.Duration) (fsm.BatchResult, bool) {
	w, salt := n.w, string(n.id)
	w.sleep(w.delay(salt))
	w.wait(n.wake, nil, func() bool { return w.stalls == 0 || !n.reachesLeader() })
	if !n.reachesLeader() {
		if w.oneIn(2, salt) {
			w.after(w.between(0, 2*time.Second, "late"), func() {
				if w.leader != nil && w.stalls == 0 {
					w.commit(b, proposedAt)
				}
			})
		}
		return fsm.BatchResult{}, false
	}
	result := w.commit(b, proposedAt)
	if result.Stale {
		w.failf("a batch of %s was rejected as stale", n.id)
	}
	w.sleep(w.delay(salt))
	return result, n.reachesLeader() && !result.Stale
}
