package nsqapi_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

// fakeNSQD serves the current body of each path, and returns what the nsqd announces.
func fakeNSQD(t *testing.T, bodies map[string]string) registry.ProducerInfo {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := bodies[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	if bodies["/info"] == "" {
		bodies["/info"] = `{"broadcast_address":"127.0.0.1","hostname":"h","tcp_port":4150}`
	}
	port := server.Listener.Addr().(*net.TCPAddr).Port
	return registry.ProducerInfo{
		RemoteAddress: "127.0.0.1:5000", BroadcastAddress: "127.0.0.1", Hostname: "h", TCPPort: 4150, HTTPPort: port,
	}
}

func probeOf(nsqd registry.ProducerInfo) func(context.Context) (bool, error) {
	return nsqapi.NewLocator(nsqapi.LocatorConfig{}).EmptyProbe(func() nsqapi.Query { return nsqapi.Query{NSQD: nsqd} })
}

// stats returns a /stats response with one channel, which has two consumers.
func stats(published, depth int) string {
	return fmt.Sprintf(`{"start_time":1,"topics":[{"topic_name":"t","depth":0,"message_count":%d,"channels":[
		{"channel_name":"c","depth":%d,"in_flight_count":0,"deferred_count":0,"clients":[{},{}]}]}]}`, published, depth)
}

// profile returns a goroutine profile with an entry for each group of connections.
func profile(groups ...int) string {
	s := "5 @ 0x7\n#\t0x7\tgithub.com/nsqio/nsq/nsqd.(*NSQD).lookupLoop+0x2c4\n\n"
	for _, n := range groups {
		s += fmt.Sprintf("%d @ 0x4 0x5\n#\t0x4\tnet.(*conn).Read+0x44\n", n)
		s += "#\t0x5\tgithub.com/nsqio/nsq/nsqd.(*protocolV2).IOLoop+0x164\n\n"
	}
	return s
}

func TestEmptyProbeNeedsTwoIdleSamples(t *testing.T) {
	t.Parallel()
	idle, consumers := stats(7, 0), profile(1, 1)
	for name, test := range map[string]struct{ stats, profile, err string }{
		"unread message":      {stats(7, 1), consumers, ""},
		"HTTP publisher":      {stats(8, 0), consumers, ""},
		"TCP publisher":       {`{"producers":[{}],` + idle[1:], consumers, ""},
		"unlisted connection": {idle, profile(2, 1), "published yet: 1"},
		"renamed function":    {idle, profile(), "fewer connections"},
		"restart":             {strings.Replace(idle, "1", "2", 1), consumers, ""},
		"empty object":        {"{}", consumers, `has no "topics"`},
		"no profile":          {idle, "<html>", "does not tell"},
		"no statistics":       {"<html>", consumers, "invalid character"},
	} {
		t.Run(name, func(t *testing.T) {
			bodies := map[string]string{}
			probe := probeOf(fakeNSQD(t, bodies))
			sample := func(stats, profile string, want bool, wantErr string) {
				t.Helper()
				bodies["/stats"], bodies["/debug/pprof/goroutine"] = stats, profile
				empty, err := probe(t.Context())
				if empty != want || !strings.Contains(fmt.Sprint(err), cmp.Or(wantErr, "<nil>")) {
					t.Fatalf("got %v, %v; want %v, %q", empty, err, want, wantErr)
				}
			}
			sample(idle, consumers, false, "")
			sample(test.stats, test.profile, false, test.err)
			sample(idle, consumers, false, "")
			sample(idle, consumers, true, "")
		})
	}
}

func TestEmptyProbeTellsAMissingSampleFromADoubt(t *testing.T) {
	t.Parallel()
	const statsPath, profilePath = "/stats", "/debug/pprof/goroutine"
	for name, tt := range map[string]struct {
		bodies   map[string]string
		noSample bool
	}{
		"no statistics":       {map[string]string{}, true},
		"unlisted connection": {map[string]string{statsPath: stats(0, 0), profilePath: profile(3)}, false},
	} {
		_, err := probeOf(fakeNSQD(t, tt.bodies))(t.Context())
		if err == nil || errors.Is(err, nsqapi.ErrNoSample) != tt.noSample {
			t.Errorf("%s: %v", name, err)
		}
	}
}
