package workload

import (
	"testing"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
)

func TestRollingResultCheck(t *testing.T) {
	good := func() *outcome { return &outcome{Result: load.Result{Ops: 1}} }
	if err := (rollingResult{restarts: *good(), watches: good()}).check(); err != nil {
		t.Errorf("only watchers: %v", err)
	}
	noQuorum := map[string]int{load.CauseNoQuorum: 1}
	for _, test := range []struct {
		name      string
		isRefusal bool
		spoil     func(*rollingResult)
	}{
		{"retried poll", true, func(r *rollingResult) { r.polls.Retried++ }},
		{"failed watcher", true, func(r *rollingResult) { r.watches.Failed++ }},
		{"no removals", true, func(r *rollingResult) { r.watches.Ops = 0 }},
		{"no polls", false, func(r *rollingResult) { r.polls.Ops = 0 }},
		{"failed restart", false, func(r *rollingResult) { r.restarts.Failed++ }},
		{"election", false, func(r *rollingResult) { r.elections++ }},
		{"disconnect", false, func(r *rollingResult) { r.disconnects++ }},
		{"wrong list", false, func(r *rollingResult) { r.watches.WrongLists++ }},
		{"slow recovery", false, func(r *rollingResult) { r.recovery = report.MaxRecovery + 1 }},
		{"poll without a quorum", false, func(r *rollingResult) { r.polls.Causes = noQuorum }},
		{"watch without a quorum", false, func(r *rollingResult) { r.watches.Causes = noQuorum }},
	} {
		for _, allowed := range []bool{false, true} {
			r := rollingResult{
				restarts: *good(), polls: good(), watches: good(), refusalsAllowed: allowed,
			}
			if err := r.check(); err != nil {
				t.Fatal(err)
			}
			test.spoil(&r)
			if err := r.check(); (err == nil) != (allowed && test.isRefusal) {
				t.Errorf("%s, refusals allowed: %v: got the error %v", test.name, allowed, err)
			}
		}
	}
}
