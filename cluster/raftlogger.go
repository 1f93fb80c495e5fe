package cluster

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/internal/logring"
)

// raftLogger adapts log for Raft. Raft's info messages become debug messages, because lookupd logs
// state changes itself.
func raftLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Debug})
	l.RegisterSink(&sink{log: log})
	return l
}

// routine lists Raft's warnings that accompany every start, join or election. They are logged at
// debug level.
var routine = map[string]bool{
	"heartbeat timeout reached, starting election":      true,
	"Election timeout reached, restarting election":     true,
	"appendEntries rejected, sending older logs":        true,
	"failed to get previous log":                        true,
	"no known peers, aborting election":                 true,
	"rejecting pre-vote request since we have a leader": true,
	"peer has newer term, stopping replication":         true,
	// These are redundant because stateLog reports unreachable peers.
	"failed to contact":              true,
	"failed to heartbeat to":         true,
	"failed to make requestVote RPC": true,
}

const (
	replicationFailed = "cannot replicate the log to a peer, retrying"
	snapshotNotSent   = "cannot send a snapshot to a peer, retrying"
	requestFailed     = "cannot serve a Raft request of a peer, closing its connection"
)

// connectionFailures maps the errors that Raft logs when it loses a connection to the warnings that replace them.
// Every restart of another peer can cause them, and Raft recovers by itself.
var connectionFailures = map[string]string{
	"failed to appendEntries to":              replicationFailed,
	"failed to pipeline appendEntries":        replicationFailed,
	"failed to start pipeline replication to": replicationFailed,
	"failed to send snapshot to":              snapshotNotSent,
	"failed to decode incoming command":       requestFailed,
	"failed to flush response":                requestFailed,
}

// sink forwards hclog messages to slog.
type sink struct {
	log    *slog.Logger
	logged logring.Repeats // Raft repeats a warning several times a second while a peer is down.
}

func (s *sink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	switch level {
	case hclog.Warn:
		to = slog.LevelWarn
	case hclog.Error:
		to = slog.LevelError
	}
	if warning, found := connectionFailures[msg]; found {
		to, msg, args = slog.LevelWarn, warning, withServerIDs(args)
	}
	// The sender of a snapshot logs this, and then "failed to send snapshot to". The receiver's line names no peer.
	if msg == "failed to install snapshot" && slices.Contains(args, any("peer")) {
		to = slog.LevelDebug
	}
	if slices.ContainsFunc(args, isRoutineError) {
		to = slog.LevelDebug
	}
	if to > slog.LevelDebug {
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

// withServerIDs returns a copy of log attributes in which each raft.Server is replaced by its ID.
func withServerIDs(args []any) []any {
	args = slices.Clone(args)
	for i, value := range args {
		if server, ok := value.(raft.Server); ok {
			args[i] = string(server.ID)
		}
	}
	return args
}

// routineErrors need no attention. The first belongs to a connection that was closed locally. A leader gets the second
// if it has missed an election. If the cause is a lost history instead, the status reports that.
var routineErrors = []error{net.ErrClosed, errLacksCommit}

// isRoutineError reports whether a log attribute is one of routineErrors. An error from another peer arrives as text.
func isRoutineError(value any) bool {
	err, ok := value.(error)
	return ok && slices.ContainsFunc(routineErrors, func(known error) bool {
		return strings.Contains(err.Error(), known.Error())
	})
}
