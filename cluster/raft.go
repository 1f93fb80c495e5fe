package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/lineage"
	"github.com/lookupd/lookupd/store/raftlog"
)

// logCacheEntries covers two full AppendEntries requests. A follower that is further behind is
// served from disk. The cache is small because an entry can take 256 KiB.
const logCacheEntries = 128

// raftConfig returns Raft's settings. docs/dev/consensus.md explains each one that is not the
// default.
func (n *Node) raftConfig() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.ID())
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = n.timeouts.raft, n.timeouts.raft, n.timeouts.raft
	c.CommitTimeout = n.timeouts.idleAppend
	c.SnapshotThreshold = cmp.Or(n.cfg.Snapshots.Threshold, 8192)
	c.SnapshotInterval = cmp.Or(n.cfg.Snapshots.Interval, 15*time.Second)
	// Keep enough entries to start from the previous snapshot if the latest one is damaged.
	c.TrailingLogs = cmp.Or(n.cfg.Snapshots.TrailingLogs, 20480)
	c.ShutdownOnRemove = false // Raft would call Shutdown from within the leader loop.
	c.NoLegacyTelemetry = true
	c.Logger = raftLogger(n.log.With("component", "raft"))
	return c
}

// openRaft starts Raft, which includes restoring the latest snapshot.
func (n *Node) openRaft(founders []registry.NodeID) error {
	cfg, leadership := n.raftConfig(), make(chan bool, 16)
	cfg.NotifyCh = leadership
	snapshots, err := n.cfg.Dir.OpenSnapshots(cfg.Logger)
	if err != nil {
		return fmt.Errorf("snapshot store: %w", err)
	}
	kept, err := snapshots.List()
	if err != nil {
		return fmt.Errorf("snapshots: %w", err)
	}
	if len(kept) == 0 {
		if err := n.finishBootstrap(founders); err != nil {
			return err
		}
	}
	snapshots.Stored = func(end raftlog.Position) {
		_ = n.raftLog.Snapshotted(end, *cmp.Or(n.guard.offered.Load(), &lineage.Lineage{})) // A failure is fatal.
		n.exitIfLogReplaced(end)
	}
	logs, err := raft.NewLogCache(logCacheEntries, n.raftLog)
	if err != nil {
		return err
	}
	n.guard.entries = logs
	started, err := raft.NewRaft(cfg, committingFSM{n.fsm, n.raftLog}, logs, n.raftLog, snapshots, n.net.Transport())
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft = &replica{Raft: started, entries: n.raftLog, state: n.fsm, leadership: leadership}
	// Raft uses an older snapshot if it cannot restore the newest one, even if it then forgets entries.
	if len(kept) > 0 && started.LastIndex() < kept[0].Index {
		return fmt.Errorf("snapshot %s cannot be restored, and the log ends before it", kept[0].ID)
	}
	return nil
}

// exitIfLogReplaced works around hashicorp/raft #697. When the leader's snapshot replaces
// uncommitted entries that extend beyond it, Raft deletes them but remembers their last index, and
// then rejects all further entries. A restart clears that.
func (n *Node) exitIfLogReplaced(end raftlog.Position) {
	var entry raft.Log
	if err := n.raftLog.GetLog(end.Index, &entry); err == nil && entry.Term != end.Term {
		n.cfg.OnFatal(errors.New("the leader's snapshot replaces uncommitted entries of this peer, " +
			"which must restart to follow it (hashicorp/raft #697): start it again"))
	}
}

// finishBootstrap completes a bootstrap that a crash has interrupted. Raft stores the term before
// the first entry, and refuses to bootstrap again once the term exists. Writing the entry here is
// safe because no other peer can have an entry before the founder does.
func (n *Node) finishBootstrap(founders []registry.NodeID) error {
	_, index, err := n.raftLog.LastTermIndex()
	if err != nil || index > 0 || len(founders) == 0 {
		return err
	}
	if err := n.raftLog.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		return err
	}
	n.log.Info("finishing the creation of the cluster after a restart",
		"cluster", n.ClusterID(), "peers", membership.Names(founders))
	return n.raftLog.StoreLog(&raft.Log{
		Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(firstConfiguration(founders)),
	})
}
