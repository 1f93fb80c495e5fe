package httpapi_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/orphans"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// fakeCluster is consensus without raft: one log, applied to each peer's real
// state in the caller's goroutine.
type fakeCluster struct {
	t  testing.TB
	at int64 // at is the time of the next log entries in Unix milliseconds, or 0 if they have none.

	mu      sync.Mutex
	log     []*raft.Log
	number  uint64
	results map[uint64]fsm.BatchResult
	peers   []*fakeNode
}

// fakeNode is one peer of a fakeCluster.
type fakeNode struct {
	cluster *fakeCluster
	id      registry.NodeID
	fsm     *fsm.FSM
	applied int  // applied counts log entries and is guarded by cluster.mu.
	paused  bool // paused stops applying and is guarded by cluster.mu.

	leader      atomic.Pointer[string]
	lost        atomic.Int64 // lost is the time without a quorum, in nanoseconds.
	notReady    atomic.Bool
	stuck, dead error
	joining     bool
	sidelined   bool
	readyAt     atomic.Uint64
	slow        chan struct{} // If slow is set, reads block until it is closed.
	reading     atomic.Int64  // reading counts the reads that are blocked on slow.
	fail        error         // Set fail, status and orphans before the first request.
	status      *api.Status   // A nil status means a healthy cluster.
	orphans     []orphans.Group
}

func newFakeCluster(t testing.TB, names ...string) *fakeCluster {
	t.Helper()
	c := &fakeCluster{t: t, results: make(map[uint64]fsm.BatchResult)}
	for _, name := range names {
		f, err := fsm.New(fsm.Config{
			Dir:       t.TempDir(),
			ClusterID: func() string { return "test" },
			Logger:    slog.New(slog.DiscardHandler),
			OnFatal:   func(err error) { t.Errorf("fatal: %v", err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		})
		n := &fakeNode{cluster: c, id: registry.NodeID(name + "-00000000"), fsm: f}
		n.setLeader(names[0])
		c.peers = append(c.peers, n)
	}
	return c
}

// propose appends one batch and applies it on every peer that is not paused.
func (c *fakeCluster) propose(origin registry.NodeID, commands ...registry.Command) ([]registry.Result, uint64) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.number++
	proposed := len(commands)
	if len(c.log) == 0 { // A peer serves only once the format has risen.
		commands = append([]registry.Command{registry.RaiseFormat{Format: fsm.NewestFormat}}, commands...)
	}
	data, err := fsm.EncodeBatch(fsm.Batch{
		Format: fsm.NewestFormat, Origin: origin, Epoch: 1, Number: c.number, At: c.at, Commands: commands,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	index := uint64(len(c.log) + 1)
	c.log = append(c.log, &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: data})
	for _, n := range c.peers {
		if !n.paused {
			n.catchUpLocked()
		}
	}
	return c.results[index].Results[len(commands)-proposed:], index
}

func (c *fakeCluster) logIsAtLeast(entries int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.log) < entries {
		return fmt.Errorf("the log has %d entries", len(c.log))
	}
	return nil
}

// setPaused stops or resumes a peer's applying. One peer must go on.
func (c *fakeCluster) setPaused(n *fakeNode, paused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n.paused = paused
	if !paused {
		n.catchUpLocked()
	}
}

func (n *fakeNode) catchUpLocked() {
	for ; n.applied < len(n.cluster.log); n.applied++ {
		entry := n.cluster.log[n.applied]
		answers := n.fsm.ApplyBatch([]*raft.Log{entry})
		n.cluster.results[entry.Index] = answers[0].(fsm.BatchResult)
	}
}

func (n *fakeNode) setLeader(name string) { n.leader.Store(&name) }

func (n *fakeNode) isReading() error {
	if n.reading.Load() == 0 {
		return errors.New("no read is under way")
	}
	return nil
}

// loseQuorum makes the peer one that knows no leader.
func (n *fakeNode) loseQuorum(since time.Duration) {
	n.setLeader("")
	n.lost.Store(int64(since))
}

func (n *fakeNode) ID() registry.NodeID                   { return n.id }
func (n *fakeNode) Leader() string                        { return *n.leader.Load() }
func (n *fakeNode) UnavailableFor() time.Duration         { return time.Duration(n.lost.Load()) }
func (n *fakeNode) IsSidelined(context.Context) bool      { return n.sidelined }
func (n *fakeNode) AwaitsPeers() bool                     { return false }
func (n *fakeNode) Joining() bool                         { return n.joining }
func (n *fakeNode) Works() error                          { return n.stuck }
func (n *fakeNode) Alive() error                          { return n.dead }
func (n *fakeNode) View(fn func(*store.View) error) error { return n.fsm.View(fn) }
func (n *fakeNode) Feed() *fsm.Feed                       { return n.fsm.Feed() }

func (n *fakeNode) WaitApplied(ctx context.Context, index uint64) error {
	return n.fsm.WaitApplied(ctx, index)
}

func (n *fakeNode) Ready() error {
	if n.notReady.Load() {
		return cluster.ErrNotReady
	}
	return nil
}

func (n *fakeNode) ReadyAt() (uint64, bool) { return n.readyAt.Load(), !n.notReady.Load() }

func (n *fakeNode) Await(ctx context.Context, c cluster.Consistency) (cluster.ReadInfo, error) {
	info := cluster.ReadInfo{Leader: n.Leader(), Stale: c == cluster.Stale}
	if err := errors.Join(n.fail, n.Ready()); err != nil {
		return info, err
	}
	if c == cluster.Linearizable {
		if err := n.barrier(ctx); err != nil {
			return info, err
		}
	} else {
		info.StaleFor = 1500*time.Millisecond + time.Microsecond
	}
	info.Index, _ = n.fsm.Applied()
	return info, nil
}

func (n *fakeNode) barrier(ctx context.Context) error {
	if n.lost.Load() > 0 {
		<-ctx.Done()
		return errors.Join(cluster.ErrNoQuorum, ctx.Err())
	}
	if n.slow != nil {
		n.reading.Add(1)
		defer n.reading.Add(-1)
		select {
		case <-n.slow:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	n.cluster.mu.Lock()
	index := uint64(len(n.cluster.log))
	n.cluster.mu.Unlock()
	return n.fsm.WaitApplied(ctx, index)
}

func (n *fakeNode) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	if n.fail != nil {
		return nil, 0, n.fail
	}
	if n.lost.Load() > 0 {
		<-ctx.Done()
		return nil, 0, errors.Join(cluster.ErrNoQuorum, ctx.Err())
	}
	if len(commands) == 0 || len(commands) > cluster.MaxProposalCommands {
		return nil, 0, fmt.Errorf("%d commands in one proposal", len(commands))
	}
	results, index := n.cluster.propose(n.id, commands...)
	return results, index, nil
}

func (n *fakeNode) Status(context.Context) (api.Status, error) {
	if n.fail != nil {
		return api.Status{}, n.fail
	}
	if n.status != nil {
		return *n.status, nil
	}
	index, _ := n.fsm.Applied()
	return api.Status{
		Sentence: "Healthy.", State: api.StateHealthy, Leader: n.Leader(), Index: index,
		Peers: []api.PeerStatus{},
	}, nil
}

func (n *fakeNode) RemovePeer(ctx context.Context, name string, how cluster.RemoveHow) (api.Removal, error) {
	r := api.Removal{
		Sentence: "voters 3 -> 2, can lose 1 -> 0", Name: name, ID: registry.NodeID(name + "-00000000"),
		HasQuorum: true, DryRun: how.DryRun,
		Before: api.Voters{Voters: 3, Up: 3, CanLose: 1}, After: api.Voters{Voters: 2, Up: 2},
	}
	switch {
	case n.fail != nil:
		return api.Removal{}, n.fail
	case name == "slow":
		<-ctx.Done()
		return api.Removal{}, cluster.ErrNoQuorum
	case name == "needed" && !how.Force:
		r.Sentence = "voters 3 -> 2, of which 1 up: no quorum"
		return r, cluster.ErrWouldLoseQuorum
	case !how.DryRun:
		r.Index = 17
	}
	return r, nil
}

func (n *fakeNode) TransferLeadership(_ context.Context, how cluster.TransferHow) (api.Transfer, error) {
	if n.fail != nil {
		return api.Transfer{}, n.fail
	}
	if how.DryRun {
		return api.Transfer{
			Sentence: "leader a -> c, writes would pause for a moment", Old: "a", New: cmp.Or(how.To, "c"),
			DryRun: true,
		}, nil
	}
	return api.Transfer{
		Sentence: "leader a -> c, writes paused 180ms", Old: "a", New: cmp.Or(how.To, "c"), PauseMS: 180,
	}, nil
}

func (n *fakeNode) AutopilotState(context.Context) (api.AutopilotState, error) {
	if n.fail != nil {
		return api.AutopilotState{}, n.fail
	}
	return api.AutopilotState{
		Sentence: "All healthy; one more failure stops the cluster.", Healthy: true, Leader: "a",
		Servers: []api.AutopilotServer{{
			Name: "a", ID: "a-00000000", Status: "alive", Role: api.RoleLeader, Healthy: true, StableMS: 12_000,
			LastTerm: 3, LastIndex: 57,
		}},
		Settings: api.AutopilotSettings{
			LastContactThresholdMS: 1000, MaxTrailingLogs: 256, MinQuorum: 3, ServerStabilizationMS: 10_000,
		},
	}, nil
}

func (n *fakeNode) Save(ctx context.Context, c cluster.Consistency) (*os.File, cluster.ReadInfo, error) {
	read, err := n.Await(ctx, c)
	if err != nil {
		return nil, read, err
	}
	file, info, err := n.fsm.Save()
	read.Index = info.Index
	return file, read, err
}

func (n *fakeNode) Orphans(context.Context) []orphans.Group { return n.orphans }

func (*fakeNode) UnappliedDeletions() map[registry.Name]bool { return nil }

func (*fakeNode) FindPendingChannel(context.Context, registry.Name) (found, certain bool) {
	return false, true
}

// neverTimesOut makes the reads that wait for fakeNode.slow ignore their deadline.
func neverTimesOut(cfg *httpapi.Config) { cfg.Cluster = hungNode{cfg.Cluster.(*fakeNode)} }

type hungNode struct{ *fakeNode }

func (n hungNode) Await(ctx context.Context, c cluster.Consistency) (cluster.ReadInfo, error) {
	return n.fakeNode.Await(context.WithoutCancel(ctx), c)
}

// producer opens a session of an nsqd on the peer and registers names: "t" or "t/c".
func (n *fakeNode) producer(seq uint64, info registry.ProducerInfo, topics ...[2]string) {
	n.cluster.t.Helper()
	id := registry.SessionID{Node: n.id, Epoch: 1, Seq: seq}
	commands := []registry.Command{registry.OpenSession{Session: id, Producer: info}}
	for _, name := range topics {
		commands = append(commands,
			registry.Register{Session: id, Producer: info.ID(), Topic: name[0], Channel: name[1]})
	}
	results, _ := n.cluster.propose(n.id, commands...)
	for i, r := range results {
		if err := r.Err(); err != nil {
			n.cluster.t.Fatalf("command %d: %v", i, err)
		}
	}
}

// nsqd is the info of an nsqd on a host.
func nsqd(host string) registry.ProducerInfo {
	return registry.ProducerInfo{
		RemoteAddress: "10.0.0.1:5000", Hostname: host + ".local", BroadcastAddress: host,
		TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0",
	}
}

// pings is a fake session manager that holds the time of each producer's last ping.
type pings map[registry.ProducerID]time.Time

func (p pings) LastPing(id registry.ProducerID) (time.Time, bool) {
	at, ok := p[id]
	return at, ok
}

// MayCreate has no limit.
func (pings) MayCreate(netip.Addr) bool { return true }

func (pings) ChannelsAsked(string, netip.Addr) {}

func (pings) CompareAccepted(string) (uint64, bool) { return 0, false }

func (pings) AwaitAccepted(context.Context, string, time.Duration) uint64 { return 0 }

// Sessions says that the producers' sessions of epoch 1 are here.
func (p pings) Sessions() []session.Status {
	var all []session.Status
	for id := range p {
		all = append(all, session.Status{
			Producer: id, ID: registry.SessionID{Node: "a-00000000", Epoch: 1, Seq: 1},
			PingAge: 1500 * time.Millisecond, Pending: 2,
		})
	}
	return all
}
