package httpapi_test

import "testing"

func TestPrometheusTargets(t *testing.T) {
	t.Parallel()
	p, _ := waitingPeer(t)
	for request, want := range map[string]struct {
		status int
		body   string
	}{
		"GET /v1/prometheus/nsqds": {
			200,
			`[{"targets":["one:9117"],` +
				`"labels":{"__meta_nsqd_http_address":"one:4151","__meta_nsqd_zone":"","nsqd":"one:4150"}}]`,
		},
		"GET /v1/prometheus/nsqds?port=4151": {
			200,
			`[{"targets":["one:4151"],` +
				`"labels":{"__meta_nsqd_http_address":"one:4151","__meta_nsqd_zone":"","nsqd":"one:4150"}}]`,
		},
		"GET /v1/prometheus/nsqds?port=0": {400, ""},
		"GET /v1/prometheus/nsqds?port=a": {400, ""},
	} {
		if a := p.do(request); a.status != want.status || want.body != "" && a.body != want.body {
			t.Errorf("%s: %d %s", request, a.status, a.body)
		}
	}
}
