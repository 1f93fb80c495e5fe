package httpapi_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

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

func TestNSQDsOfOneHostHaveTheSameTargetLabels(t *testing.T) {
	t.Parallel()
	p, _ := waitingPeer(t)
	second := nsqd("one")
	second.TCPPort, second.HTTPPort = 4250, 4251
	p.producer(2, second, [2]string{"t"})
	p.producer(3, nsqd("two"), [2]string{"t"})
	var targets []api.Target
	if err := json.Unmarshal([]byte(p.do("GET "+api.PathTargets).body), &targets); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, target := range targets {
		got = append(got, target.Labels["__meta_nsqd_http_address"]+" "+target.Labels["nsqd"])
	}
	want := []string{"one:4151 one", "one:4251 one", "two:4151 two:4150"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
