package cluster

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

// statusWithin bounds a question to another peer.
const statusWithin = 500 * time.Millisecond

// peer is what the parts of a Node share: who this peer is, its raft, its state, and
// the way to the other peers.
type peer struct {
	cfg       Config
	log       *slog.Logger
	id        registry.NodeID
	epoch     uint64
	clusterID atomic.Pointer[string]
	ctx       context.Context // ends when Close begins

	net     *transport.Network
	gossip  *membership.Gossip
	fsm     *fsm.FSM
	raftLog *raftlog.Log
	raft    *replica
	opened  chan struct{} // closed once all of these are there

	*availability
	timing    timing
	leader    *leaderWatch
	contacts  contacts
	ownStatus func() *peerpb.StatusResponse // what this peer answers when others ask for its status
}

// isOpen reports whether gossip and raft are there. The peer port listens
// before them, since they need its address, and raft's restore may take long.
func (p *peer) isOpen() bool {
	select {
	case <-p.opened:
		return true
	default:
		return false
	}
}

func (p *peer) stopping() bool { return p.ctx.Err() != nil }

// ID returns this peer's node id.
func (p *peer) ID() registry.NodeID { return p.id }

// Epoch counts this peer's starts.
func (p *peer) Epoch() uint64 { return p.epoch }

// ClusterID returns "" while this peer belongs to no cluster.
func (p *peer) ClusterID() string {
	if id := p.clusterID.Load(); id != nil {
		return *id
	}
	return ""
}

// Leader returns the leader's name, or "".
func (p *peer) Leader() string {
	leader, _ := p.leader.current()
	return leader.Name()
}

// HasLeader reports whether this peer knows a leader now.
func (p *peer) HasLeader() bool { return p.Leader() != "" }

// absentFor returns for how long this peer has known no leader, 0 if it knows one.
func (l *leaderWatch) absentFor() time.Duration {
	if leader, since := l.current(); leader == "" {
		return time.Since(since)
	}
	return 0
}

// Feed tells which channels were deleted.
func (p *peer) Feed() *fsm.Feed { return p.fsm.Feed() }

// View runs fn on this peer's state as it is now, whatever its age.
func (p *peer) View(fn func(*store.View) error) error { return p.fsm.View(fn) }

// WaitApplied waits until this peer's state has applied the entry at index.
func (p *peer) WaitApplied(ctx context.Context, index uint64) error {
	return p.fsm.WaitApplied(ctx, index)
}

// servers returns the members of the latest configuration, committed or not.
func (p *peer) servers() map[registry.NodeID]bool {
	ids := map[registry.NodeID]bool{}
	for _, s := range p.raft.GetConfiguration().Configuration().Servers {
		ids[registry.NodeID(s.ID)] = true
	}
	return ids
}

func (p *peer) voters() []registry.NodeID { return p.raft.voters() }

// Joining reports whether this peer is to vote, and does not yet.
func (p *peer) Joining() bool {
	return !p.cfg.NonVoter && p.isMember(p.id) && !slices.Contains(p.voters(), p.id)
}

// askAll asks peers, maybe this one, for their status, all at once, and returns the
// answers of those that answer.
func (p *peer) askAll(ctx context.Context, ids []registry.NodeID) peerStatuses {
	answers, _ := p.ask(ctx, ids)
	return answers
}

// ask is askAll, and returns why the others gave no answer.
func (p *peer) ask(ctx context.Context, ids []registry.NodeID) (map[registry.NodeID]*peerpb.StatusResponse, map[registry.NodeID]error) {
	ctx, cancel := context.WithTimeout(ctx, statusWithin)
	defer cancel()
	return fanOut(ids, func(id registry.NodeID) (*peerpb.StatusResponse, error) {
		resp := &peerpb.StatusResponse{}
		if id == p.id {
			resp = p.ownStatus()
		} else if err := p.net.Call(ctx, id, &peerpb.StatusRequest{}, resp); err != nil {
			return nil, err
		}
		p.contacts.answered(id)
		// The entry at LastLogIndex may not be on disk yet, so use the commit index.
		p.net.Saw(id, transport.Progress{Term: resp.LastLogTerm, Index: resp.CommitIndex})
		return resp, nil
	})
}

type (
	peerStatuses map[registry.NodeID]*peerpb.StatusResponse
	peerErrors   map[registry.NodeID]error
)

// serving returns the statuses without those of peers that report that they cannot serve.
func (s peerStatuses) serving() peerStatuses {
	s = maps.Clone(s)
	maps.DeleteFunc(s, func(_ registry.NodeID, status *peerpb.StatusResponse) bool { return status.Unavailable })
	return s
}

// fanOut calls all peers concurrently. Each peer ends up in exactly one of the two results.
func fanOut(
	ids []registry.NodeID, call func(registry.NodeID) (*peerpb.StatusResponse, error),
) (peerStatuses, peerErrors) {
	statuses, errs := peerStatuses{}, peerErrors{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range ids {
		wg.Go(func() {
			resp, err := call(id)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs[id] = err
			} else {
				statuses[id] = resp
			}
		})
	}
	wg.Wait()
	return statuses, errs
}

// leaderWatch knows who leads, as raft on this peer sees it, and wakes those
// who wait for a change.
type leaderWatch struct{ now atomic.Pointer[leadership] }

type leadership struct {
	id    registry.NodeID // "" if there is none
	since time.Time
	term  context.Context // ends when another leads, or none
	end   context.CancelFunc
}

func newLeaderWatch() *leaderWatch {
	l := &leaderWatch{}
	l.begin("")
	return l
}

func (l *leaderWatch) begin(id registry.NodeID) {
	term, end := context.WithCancel(context.Background())
	l.now.Store(&leadership{id, time.Now(), term, end})
}

// set is followLeader's alone.
func (l *leaderWatch) set(id registry.NodeID) (was registry.NodeID, changed bool) {
	before := l.now.Load()
	if id == before.id {
		return id, false
	}
	l.begin(id)
	before.end()
	return before.id, true
}

// watch returns the leader, or "", and a context that ends when that changes.
func (l *leaderWatch) watch() (registry.NodeID, context.Context) {
	now := l.now.Load()
	return now.id, now.term
}

func (l *leaderWatch) current() (id registry.NodeID, since time.Time) {
	now := l.now.Load()
	return now.id, now.since
}

// wait blocks until there is a leader; false means that ctx ended first.
func (l *leaderWatch) wait(ctx context.Context) bool {
	for {
		id, term := l.watch()
		if id != "" {
			return ctx.Err() == nil
		}
		select {
		case <-ctx.Done():
			return false
		case <-term.Done():
		}
	}
}

// sleep waits until the leader changes, d has passed or ctx ends.
func (l *leaderWatch) sleep(ctx context.Context, d time.Duration) {
	_, term := l.watch()
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-term.Done():
	case <-timer.C:
	}
}

// followLeader keeps peer.leader in step with raft. The observer's channel only
// says that something changed: raft is asked what it is now, so that a
// notification that was dropped or came late does no harm.
func (p *peer) followLeader(ctx context.Context) {
	changes := make(chan raft.Observation, 16)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	p.raft.RegisterObserver(observer)
	defer p.raft.DeregisterObserver(observer)
	ticker := time.NewTicker(250 * time.Millisecond)
	defer ticker.Stop()
	var latest uint64 // term in which a leader was seen; each has one
	for {
		_, id := p.raft.LeaderWithID()
		if was, changed := p.leader.set(registry.NodeID(id)); changed {
			term := p.raft.CurrentTerm()
			if id != "" { // a failover passes through none, and is one change; to find the leader after a start is none
				if latest != 0 && latest != term {
					p.cfg.Metrics.leaderChanges.Inc()
				}
				latest = term
			}
			p.log.Info("leader changed", "from", cmp.Or(was.Name(), "none"), "to", cmp.Or(registry.NodeID(id).Name(), "none"), "term", term)
		}
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-ticker.C:
		}
	}
}
