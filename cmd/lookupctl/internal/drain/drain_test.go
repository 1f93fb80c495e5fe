package drain_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/drain"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// scene is what lookupd and a draining nsqd report.
type scene struct {
	drained, away, undrained bool // These are the mark in the registry.

	queued, inFlight, deferred int
	unlisted                   int  // This counts connections that are neither consumers nor publishers.
	receiving                  bool // Messages arrive over HTTP, and are read at once.
	receivesOnce               bool // One such message arrives after the first sample.
	unreachable                bool
	justStarted                bool
	consumers                  int // They are all ready.
}

// watch serves both APIs of a scene from one server. The channel has had a message, so it needs no peek.
func watch(t *testing.T, s scene) *drain.Watcher {
	t.Helper()
	mux := http.NewServeMux()
	server := httptest.NewUnstartedServer(mux)
	info := registry.ProducerInfo{
		BroadcastAddress: "127.0.0.1", Hostname: "nsqd", TCPPort: 4150,
		HTTPPort: server.Listener.Addr().(*net.TCPAddr).Port,
	}
	list := api.NSQDs{NSQDs: []registry.NSQD{
		{ProducerInfo: info, Announced: info.ID(), Draining: !s.undrained, Drained: s.drained},
	}}
	if s.away {
		list = api.NSQDs{Away: []registry.AwayNSQD{{ID: info.ID(), Drained: s.drained}}}
	}
	mux.HandleFunc(api.PathNSQDs, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
		_ = json.NewEncoder(w).Encode(list)
	})
	if !s.unreachable {
		mux.HandleFunc("/info", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(info) })
	}
	var received atomic.Int64
	now, consumers := time.Now(), strings.Join(slices.Repeat([]string{`{"ready_count":1}`}, s.consumers), ",")
	mux.HandleFunc("/stats", func(w http.ResponseWriter, _ *http.Request) {
		if s.receiving {
			received.Add(1)
		}
		if s.receivesOnce {
			defer received.Store(1)
		}
		startTime := int64(1)
		if s.justStarted {
			startTime = now.Unix()
		}
		fmt.Fprintf(w, `{"start_time":%d,"topics":[{"topic_name":"t","depth":0,"message_count":%d,"channels":[
			{"channel_name":"c","message_count":1,"depth":%d,"in_flight_count":%d,"deferred_count":%d,
			"clients":[%s]}]}]}`,
			startTime, received.Load(), s.queued, s.inFlight, s.deferred, consumers)
	})
	mux.HandleFunc("/debug/pprof/goroutine", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "1 @ 0x1\n#\tnsq/nsqd.(*NSQD).Main\n\n%d @ 0x2\n#\tnsq/nsqd.(*protocolV2).IOLoop\n",
			s.unlisted+s.consumers)
	})
	server.Start()
	t.Cleanup(server.Close)
	lookupd := &client.Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: testutil.Timeout}
	return &drain.Watcher{Lookupd: lookupd, NSQ: nsqapi.New(nil), ID: info.ID()}
}

func TestPollWaitsUntilItIsSafeToStopTheNSQD(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		scene
		moved  bool
		want   drain.State
		reason string
	}{
		"drained":                    {scene: scene{drained: true}, want: drain.Drained},
		"drained, then queued":       {scene: scene{drained: true, queued: 7}, reason: "7 messages unread"},
		"drained, then in flight":    {scene: scene{drained: true, inFlight: 1}, reason: "1 message unread"},
		"drained, then deferred":     {scene: scene{drained: true, deferred: 1}, reason: "1 message unread"},
		"drained, then unreachable":  {scene: scene{drained: true, unreachable: true}, reason: "does not answer"},
		"drained, then stopped":      {scene: scene{drained: true, away: true}, want: drain.Stopped},
		"stopped before it is empty": {scene: scene{away: true}, reason: "is not connected"},
		"messages are queued":        {scene: scene{queued: 7}, reason: "nobody reads channel c"},
		"empty, but not confirmed":   {reason: "the leader confirms it"},
		"a silent connection":        {scene: scene{unlisted: 1}, reason: "--publishers-moved"},

		"moved":                    {scene: scene{unlisted: 1, consumers: 1}, moved: true, want: drain.Empty},
		"moved, but no consumer":   {scene: scene{unlisted: 1}, moved: true, reason: "for a consumer to read t/c"},
		"moved, but still open":    {scene: scene{unlisted: 1}, moved: true, reason: "a publisher may be connected"},
		"moved, but queued":        {scene: scene{unlisted: 1, queued: 7}, moved: true, reason: "7 messages unread"},
		"moved, but receiving":     {scene: scene{unlisted: 1, receiving: true}, moved: true, reason: "HTTP API"},
		"moved, but not confirmed": {moved: true, reason: "the leader confirms it"},

		"started":                {scene: scene{justStarted: true}, reason: "seconds for a consumer to read t/c"},
		"drained, then started":  {scene: scene{justStarted: true, drained: true}, reason: "just started"},
		"started, read, drained": {scene: scene{justStarted: true, consumers: 1, drained: true}, want: drain.Drained},
		"started and moved":      {scene: scene{justStarted: true, unlisted: 1}, moved: true, reason: "just started"},
		"started, read and moved": {
			scene: scene{justStarted: true, consumers: 1, unlisted: 1}, moved: true, want: drain.Empty,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := watch(t, tt.scene)
			w.PublishersMoved = tt.moved
			if state, _, err := w.Poll(t.Context()); err != nil || state != drain.Waiting && state != tt.want {
				t.Fatalf("the first Poll() = %v, %v", state, err)
			}
			state, reason, err := w.Poll(t.Context())
			if err != nil || state != tt.want || !strings.Contains(reason, tt.reason) {
				t.Errorf("Poll() = %v, %q, %v; want %v, %q", state, reason, err, tt.want, tt.reason)
			}
			if tt.moved && strings.Contains(reason, "--publishers-moved") {
				t.Errorf("the reason %q advises a flag that is already set", reason)
			}
		})
	}
}

func TestPollFailsOnceTheDrainIsCancelled(t *testing.T) {
	t.Parallel()
	if state, _, err := watch(t, scene{undrained: true}).Poll(t.Context()); err == nil || state != drain.Waiting {
		t.Errorf("Poll() = %v, %v", state, err)
	}
}

func TestPollKeepsShowingAnHTTPPublisherBetweenItsMessages(t *testing.T) {
	t.Parallel()
	w := watch(t, scene{receivesOnce: true})
	for i := range 4 {
		_, reason, err := w.Poll(t.Context())
		showsPublisher := strings.Contains(reason, "move it") && !strings.Contains(reason, "within 10 seconds")
		if want := i > 0; err != nil || showsPublisher != want {
			t.Errorf("poll %d: %q, %v", i, reason, err)
		}
	}
}
