package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/offline"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

// Config says what a Node is. Dir, Version, Logger and OnFatal must be set.
type Config struct {
	Dir  *datadir.Dir // locked; the Node does not close it
	Name string       // used when the node id is made
	// ClusterName is what people call the cluster; it is shown only.
	ClusterName string

	PeerAddress, PeerAdvertise     string // advertise "" = the listener's
	GossipAddress, GossipAdvertise string
	// Certificates, if given, are for the peer port; GossipKeyFile, if not "",
	// holds the keys for gossip. Both are read again when they change.
	Certificates    secrets.Files
	GossipKeyFile   string
	Join            []string // gossip addresses or DNS names
	BootstrapExpect int
	NonVoter        bool
	// CleanupDeadPeers makes this peer, while it leads, remove peers that are
	// dead for longer than InactiveTimeout, as long as BootstrapExpect voters stay.
	CleanupDeadPeers bool

	TombstoneLifetime time.Duration
	// InactiveTimeout is how long the sessions of a lost peer stay.
	InactiveTimeout time.Duration
	// ReturnGrace is how long sessions of a peer's earlier starts stay after its
	// return; 0 means 45 s, since a quiet nsqd needs up to 30 s to reconnect.
	ReturnGrace time.Duration
	Version     string
	Logger      *slog.Logger
	// Describe, if set, adds to each status of this peer what a Node does not know:
	// sessions, HTTP address, free disk and how the ports are protected.
	Describe func(*PeerStatus)
	// OnFatal ends the process. It gets the reason why this peer must not go on.
	OnFatal func(error)
	// Metrics are where this Node counts; nil means nowhere.
	Metrics *Metrics
	// DiskLow, if set, reports whether new names must be refused.
	DiskLow func() bool
	// WaitForDiskSpace makes a peer whose disk is full leave Raft until there is space again,
	// instead of calling OnFatal. Its state remains readable in the meantime.
	WaitForDiskSpace bool
	// RaftTiming multiplies raft's time-outs, for slow disks and distant peers; 0 means 1.
	RaftTiming float64
	// Snapshots, if set, changes how often the state is saved and how much of
	// the log stays; tests use it to see snapshots within seconds.
	Snapshots SnapshotConfig
}

// SnapshotConfig are raft's settings of these names; those that are 0 keep
// their default.
type SnapshotConfig struct {
	Threshold, TrailingLogs uint64
	Interval                time.Duration
	Commands                int // not raft's: see saveLargeLogs
}

// Node is one peer of the cluster. Its methods may be called from any
// goroutine between Open and Close. Each part of it knows the parts below it.
type Node struct {
	*peer     // what all parts share
	*proposer // writes
	*reader   // reads

	joiner     *joiner
	configurer *configurer
	duties     *duties
	disk       *diskWaiter
	failover   *failover
	*watchdog  // whether this peer works

	started      time.Time
	saveWanted   atomic.Bool // a peer needs a newer snapshot
	savedFormat  int         // cluster format of the newest snapshot; saveLargeLogs' after the start
	slowWrites   slowWrites
	lost         lostTopics
	stateLog     stateLog      // logState's
	statesDiffer atomic.Uint64 // index at which the last comparison of hashes found it, 0 if equal
	notify       chan bool     // raft.Config.NotifyCh

	cancel context.CancelFunc
	loops  sync.WaitGroup
	close  sync.Once
}

// New returns a Node that has not touched anything yet.
func New(cfg Config) *Node {
	cfg.RaftTiming = cmp.Or(cfg.RaftTiming, 1)
	cfg.ReturnGrace = cmp.Or(cfg.ReturnGrace, 45*time.Second)
	if cfg.Metrics == nil {
		cfg.Metrics = NewMetrics(prometheus.NewRegistry())
	}
	p := &peer{cfg: cfg, log: cfg.Logger, leader: newLeaderWatch(), opened: make(chan struct{})}
	p.availability, p.timing = newAvailability(), timing(cfg.RaftTiming)
	n := &Node{peer: p, notify: make(chan bool, 16)}
	p.ctx, n.cancel = context.WithCancel(context.Background())
	n.disk = &diskWaiter{log: cfg.Logger, full: &p.diskFull}
	p.ownStatus = n.report
	n.joiner = &joiner{
		peer: p,
		plan: func() membership.Plan { return p.gossip.Plan() },
		call: func(ctx context.Context, to registry.NodeID, req, resp proto.Message) error {
			return p.net.Call(ctx, to, req, resp)
		},
		bootstrap: func(first raft.Configuration) error { return p.raft.BootstrapCluster(first).Error() },
	}
	n.proposer = &proposer{peer: p, queue: make(chan *proposal)}
	n.reader = &reader{peer: p, wake: make(chan struct{}, 1), next: newRound()}
	n.configurer = &configurer{peer: p, reader: n.reader, busy: make(chan struct{}, 1)}
	n.watchdog = newWatchdog(n.proposer)
	n.duties = &duties{peer: p, proposer: n.proposer, configurer: n.configurer}
	return n
}

// Open loads the peer's state, listens and starts to take part. It does not
// wait for a leader. After an error the Node is closed.
func (n *Node) Open() error {
	n.started = time.Now()
	for _, step := range []func() error{n.openIdentity, n.openState, n.openNetwork, n.openRaft} {
		if err := step(); err != nil {
			return errors.Join(err, n.Close())
		}
	}
	n.failover = &failover{
		id: n.id, log: n.log, timing: n.timing, raft: n.raft, net: n.net, leader: n.leader, availability: n.availability,
	}
	close(n.opened)
	for _, loop := range []func(context.Context){
		n.followLeader,
		n.failover.run,
		n.watchdog.run,
		n.joiner.join,
		n.commitBatches,
		n.keepFresh,
		n.runRounds,
		func(ctx context.Context) { n.duties.run(ctx, n.notify) },
		func(ctx context.Context) { n.gossip.Run(ctx, n.servers, n.net.CloseConnections) },
		func(ctx context.Context) { every(ctx, compareEvery, n.compareHashes) },
		func(ctx context.Context) { every(ctx, askWhetherRemovedEvery, n.watchRemoval) },
		func(ctx context.Context) { every(ctx, statusPollInterval, n.logState) },
		n.saveLargeLogs,
	} {
		n.loops.Go(func() { loop(n.ctx) })
	}
	return nil
}

// openIdentity loads or makes the identity and raises the epoch. An identity
// whose log is gone or older is refused: a voter that forgot its votes must not
// come back under its old id.
func (n *Node) openIdentity() error {
	dir := n.cfg.Dir
	if err := offline.RefusePeersFile(dir.Path()); err != nil {
		return err
	}
	id, found, err := dir.LoadIdentity()
	if err != nil {
		return err
	}
	if !found {
		if id, err = datadir.NewIdentity(n.cfg.Name); err != nil {
			return err
		}
	} else if id.NodeID.Name() != n.cfg.Name && n.cfg.Name != "" {
		n.log.Warn("ignoring -node-name: the data directory already has a node id", "id", id.NodeID, "node-name", n.cfg.Name)
	}
	synced := func(took time.Duration) {
		n.cfg.Metrics.logSync.Observe(took.Seconds())
		n.slowWrites.note(took)
	}
	if n.raftLog, err = dir.OpenLog(raftlog.Config{OnFatal: n.cfg.OnFatal, Stored: synced, Retry: n.retryWrite}); err != nil {
		return err
	}
	// Identity, log and snapshots must belong together. Raft itself would panic.
	setAside, err := dir.Verify(id, n.raftLog, raftLogger(n.log), func(r io.Reader) error {
		info, err := fsm.Inspect(r)
		n.savedFormat = info.Format
		if err == nil && info.ClusterID != id.ClusterID {
			err = fmt.Errorf("%w: %w: it belongs to %s, this peer to %s", store.ErrRefused, fsm.ErrForeignSnapshot, info.ClusterID, id.ClusterID)
		}
		return err
	})
	for _, name := range setAside {
		n.log.Warn("damaged snapshot was moved aside: starting without it", "name", name)
	}
	if err != nil {
		return err
	}
	if id, err = dir.NextEpoch(id, n.raftLog); err != nil {
		return err
	}
	if id.ClusterID != "" && n.cfg.BootstrapExpect > 0 {
		n.log.Info("-bootstrap-expect has no effect: this peer belongs to a cluster already", "cluster", id.ClusterID)
	}
	n.joiner.identity, n.id, n.epoch = id, id.NodeID, id.Epoch
	n.clusterID.Store(&id.ClusterID)
	return nil
}

// retryWrite runs a transaction of the log or of the state. Open must not block, so a full disk
// is an error until Open has finished.
func (n *Node) retryWrite(transaction func() error) error {
	if !n.cfg.WaitForDiskSpace || !n.isOpen() {
		return transaction()
	}
	return n.disk.retry(n.ctx, transaction)
}

func (n *Node) openState() (err error) {
	dir, err := n.cfg.Dir.MakeState()
	if err != nil {
		return err
	}
	n.fsm, err = fsm.New(fsm.Config{
		Dir: dir, ClusterID: n.ClusterID, Logger: n.log.With("component", "fsm"), OnFatal: n.cfg.OnFatal,
		OnChange: func(command registry.Command) {
			if n.Ready() == nil { // Before that, old entries are being replayed.
				n.duties.withdrawals.observe(command)
			}
		},
		Retry: n.retryWrite,
		Room:  func(bytes int64) error { return datadir.Room(dir, bytes) },
		Took:  func(took time.Duration) { n.cfg.Metrics.apply.Observe(took.Seconds()) },
	})
	return err
}

// every calls do again and again until ctx ends.
func every(ctx context.Context, interval time.Duration, do func(context.Context)) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			do(ctx)
		}
	}
}

// Close stops in order, within 4 s or so; it closes no session. It is safe to
// call twice and after a failed Open.
func (n *Node) Close() (err error) {
	n.close.Do(func() { err = n.stop() })
	return err
}

func (n *Node) stop() error {
	var errs []error
	n.cancel()
	n.loops.Wait()
	if n.gossip != nil {
		errs = append(errs, n.gossip.Close())
	}
	if n.net != nil {
		errs = append(errs, n.net.Disconnect()) // raft waits for its calls under way
	}
	if n.raft != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		if err := awaitFuture(ctx, n.raft.Shutdown()); err != nil {
			// Raft panics if its stores close under it: they stay open, the
			// process ends anyway.
			return errors.Join(append(errs, err, n.net.Close())...)
		}
	}
	if n.net != nil {
		errs = append(errs, n.net.Close())
	}
	if n.raftLog != nil {
		errs = append(errs, n.raftLog.Close())
	}
	if n.fsm != nil {
		errs = append(errs, n.fsm.Close())
	}
	return errors.Join(errs...)
}

// PeerAddr and GossipAddr are the addresses that this peer advertises to the others.
func (n *Node) PeerAddr() string { return n.net.AdvertiseAddr() }

// GossipAddr is PeerAddr for gossip.
func (n *Node) GossipAddr() string { return n.gossip.Addr() }

// PeerConnections returns how many connections of other peers are open here.
func (n *Node) PeerConnections() int { return n.net.Inbound() }

// Refused returns how many connections to the peer port were refused.
func (n *Node) Refused() uint64 { return n.net.Refused() }

// CertificateEnds returns when other peers cease to accept this one's
// certificate; ok is false if it has none.
func (n *Node) CertificateEnds() (ends time.Time, ok bool) { return n.net.CertificateEnds() }
