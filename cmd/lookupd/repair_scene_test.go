package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqdtest"
	"github.com/lookupd/lookupd/internal/testutil"
)

const (
	repairFlag  = "-repair-channels"
	backlogSize = 20
	// quietTime is how long a test watches for a repair that must not happen. It includes a PING of each nsqd.
	quietTime = 20 * time.Second
)

var repairedChannels = []string{"audit", "billing", "shipping"}

// createChannels creates repairedChannels in lookupd.
func (p *testPeer) createChannels(topic string) {
	p.t.Helper()
	for _, channel := range repairedChannels {
		p.must(http.MethodPost, "/channel/create?topic="+topic+"&channel="+channel, "")
	}
}

// tappedNSQD is an nsqd whose HTTP requests from the peers a test can see, hold and refuse.
type tappedNSQD struct {
	*nsqdtest.NSQD
	t *testing.T

	mu       sync.Mutex
	requests []string // requests has the method and the URI of each.
	refused  []string // A request gets 405 if it begins with one of these.
	delay    time.Duration
	hold     *heldRequest
}

// repairStep is a point at which a request is held. Its sender gets no response.
type repairStep struct {
	path string
	// effect says when the nsqd carries the request out: "before" it is held, "late", or "never".
	effect string
}

type heldRequest struct {
	repairStep
	topic                   string
	reached, released, done chan struct{}
}

// newTappedNSQD returns a stopped nsqd that cannot fetch channels, so that its new topics need a repair.
func (c *testCluster) newTappedNSQD(name string, peers ...*testPeer) *tappedNSQD {
	n := &tappedNSQD{NSQD: c.newNSQD(name, peers...), t: c.t}
	n.FailsToFetch = true
	n.WrapHTTP = func(api http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { n.serve(api, w, r) })
	}
	return n
}

func (n *tappedNSQD) serve(api http.Handler, w http.ResponseWriter, r *http.Request) {
	request := r.Method + " " + r.RequestURI
	n.mu.Lock()
	n.requests = append(n.requests, request)
	isRefused := slices.ContainsFunc(n.refused, func(prefix string) bool { return strings.HasPrefix(request, prefix) })
	hold, delay := n.hold, n.delay
	isHeld := hold != nil && hold.path == r.URL.Path && hold.topic == r.FormValue("topic")
	if isHeld {
		n.hold = nil
	}
	n.mu.Unlock()

	time.Sleep(delay)
	switch {
	case isRefused:
		w.WriteHeader(http.StatusMethodNotAllowed)
	case !isHeld:
		api.ServeHTTP(w, r)
	default:
		defer close(hold.done)
		if hold.effect == "before" {
			api.ServeHTTP(httptest.NewRecorder(), r)
		}
		close(hold.reached)
		select {
		case <-hold.released:
		case <-n.t.Context().Done():
		}
		if hold.effect == "late" {
			api.ServeHTTP(httptest.NewRecorder(), r)
		}
		panic(http.ErrAbortHandler)
	}
}

// refuse replaces the beginnings of the requests that the nsqd refuses.
func (n *tappedNSQD) refuse(prefixes ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refused = prefixes
}

// holdAt holds the next repair of a topic at a step.
func (n *tappedNSQD) holdAt(topic string, step repairStep) *heldRequest {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hold = &heldRequest{step, topic, make(chan struct{}), make(chan struct{}), make(chan struct{})}
	return n.hold
}

func (h *heldRequest) wait(t *testing.T) {
	t.Helper()
	testutil.Receive(t, h.reached, "the repair of "+h.topic+" to reach "+h.path)
}

func (h *heldRequest) release() {
	close(h.released)
	<-h.done
}

// requestsWith returns the requests that contain a text.
func (n *tappedNSQD) requestsWith(text string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.requests), func(r string) bool { return !strings.Contains(r, text) })
}

// wantNoRequest fails the test if a request has contained a text.
func (n *tappedNSQD) wantNoRequest(text string) {
	n.t.Helper()
	if requests := n.requestsWith(text); len(requests) > 0 {
		n.t.Errorf("%s has got the requests %q", n.Info.Hostname, requests)
	}
}

// connectTo replaces the peers of the nsqd.
func (n *tappedNSQD) connectTo(peers ...*testPeer) {
	var addresses []string
	for _, p := range peers {
		addresses = append(addresses, p.tcpAddress())
	}
	n.SetLookupds(addresses...)
}

func (n *tappedNSQD) publishBacklog(topic string) {
	for range backlogSize {
		n.Publish(topic)
	}
}

// createByHand creates channels on the nsqd, as its consumers would.
func (n *tappedNSQD) createByHand(topic string, channels ...string) {
	for _, channel := range channels {
		n.Create(topic, channel)
	}
}

// withBacklog returns the state of a topic that has got one backlog, and has no consumers. The backlog is in each
// channel if it can flow, and otherwise in the topic.
func withBacklog(paused bool, channels ...string) nsqdtest.TopicState {
	state := nsqdtest.TopicState{Paused: paused, Channels: map[string]int{}}
	if paused || len(channels) == 0 {
		state.Depth = backlogSize
	}
	for _, channel := range channels {
		state.Channels[channel] = backlogSize - state.Depth
	}
	return state
}

func (n *tappedNSQD) checkTopic(topic string, want nsqdtest.TopicState) error {
	if got := n.Topic(topic); !got.Equal(want) {
		return fmt.Errorf("%s on %s is %+v, want %+v", topic, n.Info.Hostname, got, want)
	}
	return nil
}

func (n *tappedNSQD) wantTopic(topic string, want nsqdtest.TopicState) {
	n.t.Helper()
	if err := n.checkTopic(topic, want); err != nil {
		n.t.Fatal(err)
	}
}

func (n *tappedNSQD) awaitTopic(topic string, want nsqdtest.TopicState) {
	n.t.Helper()
	testutil.Eventually(n.t, func() error { return n.checkTopic(topic, want) })
}

// awaitRepaired waits until a topic is not paused, and each of repairedChannels has the whole backlog.
func (n *tappedNSQD) awaitRepaired(topic string) {
	n.t.Helper()
	n.awaitTopic(topic, withBacklog(false, repairedChannels...))
}
