package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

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
	topics, err := m.Verify(t.Context(), 0)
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
		if _, err := m.Verify(ctx, 0); !strings.Contains(fmt.Sprint(err), want) {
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
	if _, err := m.Verify(t.Context(), 100*time.Millisecond); !errors.Is(err, context.DeadlineExceeded) {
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
			_, err := m.Verify(ctx, 0)
			if err == nil || errors.Is(err, context.Canceled) != tc.wantCanceled {
				t.Errorf("got %v; want the context's error: %t", err, tc.wantCanceled)
			}
		})
	}
}
