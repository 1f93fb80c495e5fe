package cluster

import (
	"testing"

	"github.com/lookupd/lookupd/internal/memnet"
)

// inBubble runs a parallel test on a virtual clock. Each idleNode brings its own network.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	memnet.Run(t, func(t *testing.T, _ *memnet.Network) { test(t) })
}

// runInBubble is inBubble for a subtest. A bubble cannot have subtests of its own.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inBubble(t, test) })
}
