package e2e_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// newWatch starts a watch that ends with the test.
func newWatch(t *testing.T, peers []*supervisor.Peer) *supervisor.Watch {
	t.Helper()
	var watch *supervisor.Watch
	must(t, retryNoQuorum(within(t, patience), func() (err error) {
		watch, err = supervisor.NewWatch(t.Context(), peers)
		if err != nil && strings.Contains(err.Error(), "status 503") {
			return fmt.Errorf("%w: %w", errNoQuorum, err)
		}
		return err
	}))
	t.Cleanup(func() { watch.Stop() })
	return watch
}

// judge stops a watch; no answer may have been wrong.
func judge(t *testing.T, watch *supervisor.Watch, least int) {
	t.Helper()
	report := watch.Stop()
	t.Logf("lookups: %d right, %d wrong, %d refused", report.Right, report.Wrong, report.Refused)
	if report.Wrong > 0 {
		t.Errorf("%d lookups wrong: %v", report.Wrong, report.Examples)
	}
	if report.Right < least {
		t.Errorf("only %d lookups answered, want at least %d", report.Right, least)
	}
}
