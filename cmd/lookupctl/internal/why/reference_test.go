package why_test

import (
	"slices"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

// TestRulesAreDocumented relies on each rule having a finding even if it passes.
func TestRulesAreDocumented(t *testing.T) {
	status := testutil.HealthyStatus()
	probe := why.Probe{Status: *status}
	findings := slices.Concat(health.Check(health.Facts{Status: *status}).Findings,
		health.CheckSize(*status, len(status.Peers)+1), probe.Findings())

	rows := testutil.TableRows(t, "../../../../docs/checks.md")
	exists := map[string]bool{}
	for _, f := range findings {
		if exists[f.Rule] = true; rows[f.Rule] == nil {
			t.Errorf("docs/checks.md lacks the rule %s", f.Rule)
		}
	}
	for name := range rows {
		if !exists[name] && !slices.Contains([]string{"ok", "unknown", "warn", "crit"}, name) {
			t.Errorf("docs/checks.md describes the rule %s, which does not exist", name)
		}
	}
}
