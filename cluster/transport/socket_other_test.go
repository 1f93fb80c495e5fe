//go:build !linux

package transport_test

import (
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

func blackHole(t *testing.T) string {
	t.Helper()
	testutil.SkipMissing(t, "Linux, whose listeners drop what their queue does not take")
	return ""
}
