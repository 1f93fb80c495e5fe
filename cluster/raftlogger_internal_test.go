package cluster

import (
	"errors"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
)

func TestClosedConnectionDoesNotSuppressTheNextWarning(t *testing.T) {
	var out strings.Builder
	log := raftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	log.Error("failed to pipeline appendEntries", "peer", "b", "error", net.ErrClosed)
	for range 2 {
		log.Error("failed to appendEntries to", "peer", "b", "error", syscall.ECONNREFUSED)
	}
	got := out.String()
	if strings.Count(got, replicationFailed) != 1 || !strings.Contains(got, syscall.ECONNREFUSED.Error()) {
		t.Errorf("want one warning, about the refused connection, got:\n%s", got)
	}
}

// A leader that was frozen during an election gets this error from its former followers, and then steps down.
func TestRejectionOfAFormerLeaderIsNoWarning(t *testing.T) {
	var out strings.Builder
	log := raftLogger(slog.New(slog.NewTextHandler(&out, nil)))
	log.Error("failed to appendEntries to", "peer", "b", "error", errors.New(errLacksCommit.Error()))
	if out.Len() > 0 {
		t.Errorf("want no line above the debug level, got:\n%s", &out)
	}
	log.Error("failed to appendEntries to", "peer", "b", "error", errors.New(errOtherHistory.Error()))
	if !strings.Contains(out.String(), "level=WARN") {
		t.Errorf("want a warning about another history, got:\n%s", &out)
	}
}
