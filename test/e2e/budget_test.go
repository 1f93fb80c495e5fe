package e2e_test

import (
	"flag"
	"testing"
	"time"
)

var enforceBudgets = flag.Bool("budgets", false, "fail if a latency or memory budget is exceeded")

// overBudget reports a measurement that exceeds its budget. That fails make bench, which has
// the machine to itself. Other runs only log it, because they measure their neighbours too.
func overBudget(t testing.TB, format string, args ...any) {
	t.Helper()
	if *enforceBudgets {
		t.Errorf(format, args...)
	} else {
		t.Logf("over budget: "+format, args...)
	}
}

// checkLatency compares a duration with its budget; see overBudget.
func checkLatency(t testing.TB, what string, took, budget time.Duration) {
	t.Helper()
	if took > budget {
		overBudget(t, "%s took %v, want at most %v", what, took, budget)
	}
}
