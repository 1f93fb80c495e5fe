package cluster_test

import (
	"testing"

	"github.com/lookupd/lookupd/internal/memnet"
)

// kernel takes the place of a network in memory for peers that need real sockets, and therefore the wall clock.
var kernel *memnet.Network

// inBubble runs a parallel test. It has no bubble yet.
func inBubble(t *testing.T, test func(*testing.T, *memnet.Network)) {
	t.Helper()
	t.Parallel()
	test(t, kernel)
}

// runInBubble is inBubble for a subtest. A bubble cannot have subtests of its own.
func runInBubble(t *testing.T, name string, test func(*testing.T, *memnet.Network)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inBubble(t, test) })
}
