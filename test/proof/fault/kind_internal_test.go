package fault

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestUntilExitNamesThePeer(t *testing.T) {
	peer := supervisor.NewGroup().NewPeer(supervisor.PeerConfig{Name: "a", Path: "false", Dir: t.TempDir()})
	if err := peer.Start(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), testutil.Timeout)
	defer cancel()
	ctx, stop := untilExit(ctx, []*supervisor.Peer{peer})
	defer stop()
	<-ctx.Done()
	err := context.Cause(ctx)
	if !errors.Is(err, supervisor.ErrExited) || !strings.Contains(err.Error(), "a: process exited (exit code 1,") {
		t.Errorf("the wait ended with %q, want the peer's name and exit code", err)
	}
}
