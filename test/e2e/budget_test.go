package e2e_test

import (
	"flag"
	"testing"
	"time"
)

var enforceBudgets = flag.Bool("budgets", false, "enforce speed and memory budgets, and deadlines without a margin")

// maxBusyMargin limits what is added to a deadline while other tests compete for the CPUs.
const maxBusyMargin = 5 * time.Second

// checkDeadline fails the test if lookupd has missed a deadline that it promises. make budgets has the machine to
// itself and applies no margin. Other runs allow half of the deadline more.
func checkDeadline(t testing.TB, what string, took, deadline time.Duration) {
	t.Helper()
	if !*enforceBudgets {
		deadline += min(deadline/2, maxBusyMargin)
	}
	t.Logf("%s took %v", what, took)
	if took > deadline {
		t.Errorf("%s took %v, want at most %v", what, took, deadline)
	}
}

// overBudget reports a speed or memory figure that exceeds its budget. That fails make budgets. Other runs only log
// it, because they measure their neighbours too.
func overBudget(t testing.TB, format string, args ...any) {
	t.Helper()
	if *enforceBudgets {
		t.Errorf(format, args...)
	} else {
		t.Logf("over budget: "+format, args...)
	}
}
