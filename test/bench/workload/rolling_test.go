package workload

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/lookupd/lookupd/test/bench/load"
)

func TestRollingResultCheck(t *testing.T) {
	good := func() *outcome { return &outcome{Result: load.Result{Ops: 1}} }
	if err := (rollingResult{restarts: *good(), watches: good()}).check(); err != nil {
		t.Errorf("only watchers: %v", err)
	}
	for name, spoil := range map[string]func(*rollingResult){
		"retried poll":     func(r *rollingResult) { r.polls.Retried++ },
		"failed long poll": func(r *rollingResult) { r.longPolls.Failed++ },
		"failed watcher":   func(r *rollingResult) { r.watches.Failed++ },
		"failed restart":   func(r *rollingResult) { r.restarts.Failed++ },
		"election":         func(r *rollingResult) { r.elections++ },
		"no long polls":    func(r *rollingResult) { r.longPolls.Ops = 0 },
		"no removals":      func(r *rollingResult) { r.watches.Ops = 0 },
	} {
		r := rollingResult{restarts: *good(), polls: good(), longPolls: good(), watches: good()}
		if err := r.check(); err != nil {
			t.Fatal(err)
		}
		if spoil(&r); r.check() == nil {
			t.Errorf("%s: got no error", name)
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
