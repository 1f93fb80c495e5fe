package cluster

import (
	"testing"
)

// inBubble runs a parallel test. It has no bubble yet.
func inBubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	test(t)
}

// runInBubble is inBubble for a subtest. A bubble cannot have subtests of its own.
func runInBubble(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { inBubble(t, test) })
}
