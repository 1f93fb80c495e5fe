package workload

import "testing"

func TestRollingResultCheck(t *testing.T) {
	var good rollingResult
	good.restarts.Ops, good.polls.Ops, good.longPolls.Ops = 1, 1, 1
	if err := good.check(); err != nil {
		t.Fatal(err)
	}
	for name, spoil := range map[string]func(*rollingResult){
		"retried poll":     func(r *rollingResult) { r.polls.Retried++ },
		"failed long poll": func(r *rollingResult) { r.longPolls.Failed++ },
		"failed restart":   func(r *rollingResult) { r.restarts.Failed++ },
		"election":         func(r *rollingResult) { r.elections++ },
		"no long polls":    func(r *rollingResult) { r.longPolls.Ops = 0 },
	} {
		r := good
		if spoil(&r); r.check() == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}
