package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
)

// newVerification serves both sides. The old side has n1 for the topics t0 to t9. lookupd responds with the
// state of n1 that stateOf returns for the nth request of a topic, or fails if that is "error".
func newVerification(t *testing.T, stateOf func(topic string, n int) registry.NSQDState) *Migration {
	t.Helper()
	var mu sync.Mutex
	requests := map[string]int{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		var body any = registry.Topic{Producers: []registry.ProducerInfo{{BroadcastAddress: "n1", TCPPort: 4150}}}
		if topic, ok := strings.CutPrefix(r.URL.Path, "/v1/topics/"); ok {
			requests[topic]++
			switch state := stateOf(topic, requests[topic]); state {
			case "error":
				w.WriteHeader(http.StatusServiceUnavailable)
			case registry.IsGone:
				body = api.TopicState{}
			case registry.IsFound:
				body = api.TopicState{Producers: []api.TopicProducer{{ID: "n1:4150"}}}
			default:
				body = api.TopicState{Hidden: []api.HiddenNSQD{{ID: "n1:4150", State: state}}}
			}
		} else if r.URL.Path == "/topics" {
			body = map[string][]string{"topics": strings.Fields("t0 t1 t2 t3 t4 t5 t6 t7 t8 t9")}
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(server.Close)
	return &Migration{
		Plan: Plan{From: []string{server.URL}}, NSQ: nsqapi.New(nil),
		Lookupd: &client.Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: time.Hour},
		Warn:    func(error) {}, Progress: func(int, int) {},
	}
}

func TestVerifyRechecksOnlyDifferencesAndResumesAfterErrors(t *testing.T) {
	t.Parallel()
	requests := map[string]int{}
	m := newVerification(t, func(topic string, n int) registry.NSQDState {
		switch requests[topic] = n; {
		case topic == "t1" && n < 3:
			return registry.IsGone
		case topic == "t9" && n == 1:
			return "error"
		}
		return registry.IsFound
	})
	topics, err := m.Verify(t.Context())
	if topics != 10 || err != nil || requests["t0"] != 1 || requests["t1"] != 3 || requests["t9"] != 2 {
		t.Errorf("got %d, %v after %v", topics, err, requests)
	}
}

func TestVerifyNamesCauseOfDifference(t *testing.T) {
	t.Parallel()
	for state, want := range map[registry.NSQDState]string{
		registry.IsGone:       "nsqd n1:4150 of topic t9\nRun 'lookupctl migrate import'",
		registry.IsDrained:    "t9 is drained\nStop a drained nsqd",
		registry.IsTombstoned: "t9 is tombstoned\nA tombstone expires",
		"error":               "10 of 10 topics are not compared yet",
	} {
		ctx, cancel := context.WithCancel(t.Context())
		m := newVerification(t, func(_ string, n int) registry.NSQDState {
			if n > 1 {
				cancel()
			}
			return state
		})
		if _, err := m.Verify(ctx); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", state, err, want)
		}
		cancel()
	}
}

func TestVerifyStopsAtTimeout(t *testing.T) {
	t.Parallel()
	m := newVerification(t, func(string, int) registry.NSQDState {
		<-t.Context().Done()
		return registry.IsFound
	})
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := m.Verify(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}

// Both cases end the context during a retry. The error decides the exit code, so it must name what held Verify up.
func TestVerifyInterruptedDuringRetry(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		hangingTopic string
		wantCanceled bool
	}{
		"the failure lasts":     {hangingTopic: "t0", wantCanceled: false},
		"the failure has ended": {hangingTopic: "t9", wantCanceled: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			m := newVerification(t, func(topic string, n int) registry.NSQDState {
				if topic == "t0" && n == 1 {
					return "error"
				}
				if topic == tc.hangingTopic {
					cancel()
					<-t.Context().Done()
				}
				return registry.IsFound
			})
			_, err := m.Verify(ctx)
			if err == nil || errors.Is(err, context.Canceled) != tc.wantCanceled {
				t.Errorf("got %v; want the context's error: %t", err, tc.wantCanceled)
			}
		})
	}
}

func TestVerifyReportsWhatAnyNSQLookupdHasAndLookupdLacks(t *testing.T) {
	t.Parallel()
	withDeployment(t, oldList, func(ctx context.Context, t *testing.T, d *deployment) {
		d.n1.list, d.n2.list = "old1:4160", "old2:4160"
		d.n1.names, d.n2.names = backup.Names{"t": {"first", "second"}}, backup.Names{"t": nil}
		d.old1.names = backup.Names{"t": {"first"}, "u": {"unused"}}
		d.old2.names = backup.Names{"t": {"second"}, "v": nil}
		d.cluster.names = backup.Names{"t": nil, "u": nil}
		start := time.Now()
		_, err := d.Verify(ctx)
		checkMentions(t, err, "lacks 6 items", "channel first of topic t\n", "channel second of topic t\n",
			"nsqd 127.0.0.1:1 of topic t\n", "nsqd 127.0.0.1:2 of topic t\n",
			"channel unused of topic u was found on no nsqd\n", "topic v\n")
		if waited := time.Since(start); waited < time.Minute {
			t.Errorf("Verify gave up after %v", waited)
		}
	})
}

func TestVerifyPassesOnlyAfterComparingEverything(t *testing.T) {
	t.Parallel()
	faults := map[string]fault{
		"no nsqlookupd responds":      failNSQLookupds(""),
		"an nsqlookupd fails halfway": func(d *deployment) { d.old2.failOn("topic=t5") },
		"lookupd has no status":       func(d *deployment) { d.cluster.failOn(api.PathStatus) },
		"lookupd fails halfway":       func(d *deployment) { d.cluster.failOn("/t5") },
		"the second nsqd has not connected to lookupd": func(d *deployment) {
			d.n1.names["t5"], d.n2.names["t5"], d.n2.list = nil, nil, oldList
		},
		"a topic differs before a request that fails once": func(d *deployment) {
			d.old2.names["t1"] = []string{"c"}
			requests := 0
			d.cluster.fails = func(request string) bool {
				if !strings.HasSuffix(request, "/t5") {
					return false
				}
				requests++
				return requests == 1
			}
		},
		"only the last of two differences ends": func(d *deployment) {
			d.old2.names = backup.Names{"t1": {"c"}, "t2": {"c"}}
			d.cluster.fails = func(request string) bool {
				if strings.HasSuffix(request, "/t5") {
					d.cluster.names["t2"] = []string{"c"}
				}
				return false
			}
		},
	}
	checkFailsWith(t, faults, func(ctx context.Context, d *deployment) error {
		d.old1.names = backup.Names{"t1": nil, "t2": nil, "t3": nil, "t4": nil, "t5": nil}
		d.cluster.names = maps.Clone(d.old1.names)
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := d.Verify(ctx)
		return err
	})
}

func TestEachNSQDThatLookupsOmitIsAGap(t *testing.T) {
	t.Parallel()
	p := topicPair{name: "t", oldNSQDs: []string{"n1", "n2", "n3", "n4", "n5"}, state: api.TopicState{
		Producers: []api.TopicProducer{{ID: "n1"}, {ID: "n2", Tombstoned: true}, {ID: "n3"}, {ID: "n5"}},
		Hidden:    []api.HiddenNSQD{{ID: "n4", State: registry.IsSilent}, {ID: "n3", State: registry.IsRepairing}},
	}}
	checkMentions(t, describeGaps(p.gaps(), Unconfirmed{}),
		"lacks 3 items", "nsqd n2 of topic t", "nsqd n3 of topic t is repairing", "nsqd n4 of topic t is silent")
}
