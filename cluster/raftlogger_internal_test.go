package cluster

import (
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
