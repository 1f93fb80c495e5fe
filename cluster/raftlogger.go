package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/go-hclog"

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

// isClosing reports whether a log attribute is the error of a connection that was closed locally.
func isClosing(value any) bool {
	err, ok := value.(error)
	return ok && (errors.Is(err, net.ErrClosed) || strings.Contains(err.Error(), net.ErrClosed.Error()))
}
