package main

import (
	"testing"

	"github.com/lookupd/lookupd/test/proof/check"
	"github.com/lookupd/lookupd/test/proof/round"
)

func TestRepairRoundsMustSeeRepairs(t *testing.T) {
	for _, test := range []struct {
		name    string
		repair  bool
		verdict check.Verdict
		isThin  bool
	}{
		{"default repairs", false, check.Verdict{Repairs: 1, Hidden: 1}, false},
		{"no default repair", false, check.Verdict{}, true},
		{"repairs", true, check.Verdict{Repairs: 1, Hidden: 1}, false},
		{"none was done", true, check.Verdict{Hidden: 1}, true},
		{"none hid an nsqd", true, check.Verdict{Repairs: 1}, true},
	} {
		sum := newTotals()
		sum.add(&round.Result{
			RepairChannels: test.repair, Witness: test.verdict,
			Seconds: 1, Ops: map[string]map[string]int{"lookup": {"ok": round.MinOpsPerSecond}},
		})
		if why := sum.tooThin(); (len(why) > 0) != test.isThin {
			t.Errorf("%s: got %q, want thin=%t", test.name, why, test.isThin)
		}
	}
}
