package workload

import (
	"net/http"
	"net/http/httptest"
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
		{"failed long poll", true, func(r *rollingResult) { r.longPolls.Retried++ }},
		{"failed watcher", true, func(r *rollingResult) { r.watches.Failed++ }},
		{"no long polls", true, func(r *rollingResult) { r.longPolls.Ops = 0 }},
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
				restarts: *good(), polls: good(), longPolls: good(), watches: good(), refusalsAllowed: allowed,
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

func TestServesWatches(t *testing.T) {
	for _, test := range []struct {
		status        int
		want, wantErr bool
	}{
		{status: http.StatusOK, want: true},
		{status: http.StatusNotFound},
		{status: http.StatusServiceUnavailable, wantErr: true},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(test.status)
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}))
		got, err := servesWatches(t.Context(), server.Listener.Addr().String())
		if got != test.want || (err != nil) != test.wantErr {
			t.Errorf("status %d: got %v and the error %v", test.status, got, err)
		}
		server.Close()
	}
}
