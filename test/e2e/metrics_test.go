package e2e_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

// The libraries report to a sink of the process, which only main sets up.
func TestMetricsIncludeThoseOfTheLibraries(t *testing.T) {
	t.Parallel()
	peer := newWorld(t).cluster(3).Peers[0]
	eventually(t, func(ctx context.Context) error {
		_, body, err := peer.Get(ctx, api.PathMetrics)
		for _, prefix := range []string{"raft_state_", "raft_boltdb_", "memberlist_udp_received", "go_", "process_"} {
			if err == nil && !strings.Contains(string(body), "\n"+prefix) {
				err = fmt.Errorf("no metric begins with %s", prefix)
			}
		}
		return err
	})
}
