package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

// logCacheEntries is two of the largest requests of raft (MaxAppendEntries): a follower
// further behind is served from the file. An entry may have 256 KiB.
const logCacheEntries = 128

// raftTimeout is how long a follower waits for its leader, and a leader for a majority. A
// heartbeat waits behind the follower's disk: one that hangs for less changes no leader.
const raftTimeout = time.Second

// raftConfig has the reasons for each value that is not raft's default in
// docs/dev/consensus.md.
func (n *Node) raftConfig() *raft.Config {
	timeout := time.Duration(n.cfg.RaftTiming * float64(raftTimeout))
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.id)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = timeout, timeout, timeout
	c.CommitTimeout = 10 * time.Millisecond
	c.SnapshotThreshold = cmp.Or(n.cfg.Snapshots.Threshold, 8192)
	c.SnapshotInterval = cmp.Or(n.cfg.Snapshots.Interval, 15*time.Second)
	// Above the threshold plus what arrives between two checks, so that the
	// previous snapshot, too, has its log.
	c.TrailingLogs = cmp.Or(n.cfg.Snapshots.TrailingLogs, 20480)
	c.ShutdownOnRemove = false // true calls Shutdown inside the leader's loop
	c.NoLegacyTelemetry = true
	c.NotifyCh = n.notify
	c.Logger = raftLogger(n.log.With("component", "raft"))
	return c
}

// openRaft starts raft. Its restore of the latest snapshot runs inside.
func (n *Node) openRaft() error {
	cfg := n.raftConfig()
	snapshots, err := n.cfg.Dir.OpenSnapshots(cfg.Logger)
	if err != nil {
		return fmt.Errorf("snapshot store: %w", err)
	}
	if kept, err := snapshots.List(); err != nil {
		return fmt.Errorf("snapshots: %w", err)
	} else if len(kept) == 0 {
		if err := n.joiner.finishBootstrap(); err != nil {
			return err
		}
	}
	snapshots.Stored = n.endIfReplaced
	logs, err := raft.NewLogCache(logCacheEntries, n.raftLog)
	if err != nil {
		return err
	}
	started, err := raft.NewRaft(cfg, n.fsm, logs, n.raftLog, snapshots, n.net.Transport())
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft = &replica{Raft: started, entries: n.raftLog, state: n.fsm}
	return nil
}

// endIfReplaced ends the process if the leader's snapshot has replaced entries that were
// never committed, and more behind them. Raft removes them from the log, but not their last
// index from its memory, and so refuses all that the leader sends next (hashicorp/raft #697).
// The next start knows no more of them.
func (n *Node) endIfReplaced(end raftlog.Position) {
	var entry raft.Log
	if err := n.raftLog.GetLog(end.Index, &entry); err == nil && entry.Term != end.Term {
		n.cfg.OnFatal(fmt.Errorf("the leader's snapshot replaces uncommitted entries of this peer, which must restart to follow it (hashicorp/raft #697): start it again"))
	}
}

// raftLogger returns an hclog logger that writes to log. What raft calls info is
// debug for operators: each change of state has a line of ours.
func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Debug})
	l.RegisterSink(&sink{log: log})
	return l
}

// routine are lines of raft's that belong to every start or change of leader,
// for which there is a line of ours.
var routine = map[string]bool{
	"heartbeat timeout reached, starting election":      true,
	"Election timeout reached, restarting election":     true,
	"appendEntries rejected, sending older logs":        true, // a peer has started, and gets what it lacks
	"failed to get previous log":                        true, // that peer's side of it
	"no known peers, aborting election":                 true, // it joins
	"rejecting pre-vote request since we have a leader": true,
	"peer has newer term, stopping replication":         true, // this peer led
	// The state of the cluster has a line. "failed to appendEntries to" has the reason.
	"failed to contact":              true,
	"failed to heartbeat to":         true,
	"failed to make requestVote RPC": true,
}

// sink passes raft's lines on.
type sink struct {
	log    *slog.Logger
	logged logring.Repeats // by text and peer: while one is down raft warns several times a second
}

func (s *sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	switch level {
	case hclog.Warn:
		to = slog.LevelWarn
	case hclog.Error:
		to = slog.LevelError
	}
	if to > slog.LevelDebug {
		if slices.ContainsFunc(args, isClosing) {
			to = slog.LevelDebug
		}
		key := msg
		for i := 0; i+1 < len(args); i += 2 {
			if args[i] == "peer" || args[i] == "server-id" {
				key += fmt.Sprint(" ", args[i+1])
			}
		}
		if routine[msg] || s.logged.Seen(key) {
			to = slog.LevelDebug
		}
	}
	s.log.Log(context.Background(), to, msg, args...)
}

// isClosing reports whether a value of a line is an error that every stop brings.
func isClosing(value any) bool {
	err, ok := value.(error)
	return ok && (errors.Is(err, net.ErrClosed) || strings.Contains(err.Error(), net.ErrClosed.Error()))
}

const (
	saveCheckEvery = 5 * time.Second
	// A restart applies what is not in a snapshot again, some 10 us per command.
	mostUnsaved  = 100_000
	unsavedShare = 8 // of the registrations, an eighth, if that is more: a snapshot holds them all
	// Where nothing happens, a snapshot disturbs nobody.
	quietUnsaved = 10_000
	// saveAgainAfter is the pause after a failure: to find out that the disk has no room
	// takes a look at all rows.
	saveAgainAfter = time.Minute
)

// saveLargeLogs takes a snapshot when the log holds many commands. Raft counts
// entries alone, and on a busy cluster one entry holds thousands. It also takes
// one when the cluster format was raised: a release that is too old refuses that
// at its start, and the log only when the others have told it what is committed.
// And it takes one when a peer has newer data than the last one.
func (n *Node) saveLargeLogs(ctx context.Context) {
	before := 0 // Unsaved after the last look
	every(ctx, cmp.Or(n.cfg.Snapshots.Interval, saveCheckEvery), func(ctx context.Context) {
		defer func() { before = n.fsm.Unsaved() }()
		now := n.fsm.Unsaved()
		most := cmp.Or(n.cfg.Snapshots.Commands, mostUnsaved)
		err := n.View(func(v *store.View) error {
			most = max(most, v.Counts().Registrations/unsavedShare)
			return nil
		})
		much := err == nil && now >= most
		quiet := now == before && now >= quietUnsaved
		format, _ := n.fsm.Format()
		if !n.saveWanted.Swap(false) && !much && !quiet && format <= max(n.savedFormat, 1) {
			return
		}
		switch err := awaitFuture(ctx, n.raft.Snapshot()); {
		case err == nil:
			n.savedFormat = format
		case errors.Is(err, errFuturePending), errors.Is(err, raft.ErrNothingNewToSnapshot):
		default:
			n.log.Warn("snapshot failed, trying again: until one succeeds, the Raft log grows and restarts take longer", "err", err)
			n.leader.sleep(ctx, saveAgainAfter)
		}
	})
}
