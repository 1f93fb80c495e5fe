package e2e_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	repairFlag  = "-repair-channels"
	backlogSize = 20
)

var repairedChannels = []string{"audit", "billing", "shipping"}

// concurrently runs n subtests, up to limit at a time, whatever -parallel is.
func concurrently(t *testing.T, n, limit int, test func(t *testing.T, i int)) {
	t.Helper()
	var wg sync.WaitGroup
	slots := make(chan struct{}, limit)
	for i := 0; i < n && !t.Failed(); i++ {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint(i), func(t *testing.T) { test(t, i) })
		})
	}
	wg.Wait()
}

// createChannels creates a topic's channels on a lookup server.
func createChannels(t testing.TB, lookupd, topic string) {
	t.Helper()
	for _, channel := range repairedChannels {
		mustPost(t, "http://"+lookupd+"/channel/create?topic="+topic+"&channel="+channel)
	}
}

// deadEnd returns a port on which every HTTP request fails.
func deadEnd(t *testing.T) int {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().(*net.TCPAddr).Port
}

// cutOff returns proxies for the TCP ports of lookup servers. They name a dead end as the server's HTTP port, so an
// nsqd that uses them creates every topic without channels.
func cutOff(t *testing.T, lookupds ...string) (proxies []string) {
	t.Helper()
	httpPort := deadEnd(t)
	rewrite := func(response string) string {
		var identity map[string]any
		if json.Unmarshal([]byte(response), &identity) != nil {
			return response
		}
		identity["http_port"] = httpPort
		return mustJSON(identity)
	}
	for _, lookupd := range lookupds {
		proxies = append(proxies, lab.NewV1Proxy(t, lookupd, rewrite).Address)
	}
	return proxies
}

// storeTopics gives an nsqd topics without channels for its first start.
func (w *world) storeTopics(t *testing.T, n *nsqd, paused bool, topics ...string) {
	t.Helper()
	var stored []map[string]any
	for _, topic := range topics {
		stored = append(stored, map[string]any{"name": topic, "paused": paused})
	}
	metadata := mustJSON(map[string]any{"topics": stored})
	must(t, os.WriteFile(filepath.Join(w.dir, n.Name(), "nsqd.dat"), []byte(metadata), 0o600))
}

// publishBacklog publishes backlogSize messages as soon as the nsqd accepts a connection.
func (n *nsqd) publishBacklog(t *testing.T, topic string) {
	t.Helper()
	ctx := within(t, patience)
	conn, err := net.Dial("tcp", supervisor.Address(n.ports.HTTP))
	for ; err != nil && ctx.Err() == nil; conn, err = net.Dial("tcp", supervisor.Address(n.ports.HTTP)) {
		time.Sleep(500 * time.Microsecond) // Poll would be too slow to race with the nsqd's greeting.
	}
	must(t, err)
	defer conn.Close()
	dial := func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	postBacklog(t, &http.Transport{DialContext: dial}, n.url(""), topic)
}

func postBacklog(t *testing.T, transport *http.Transport, base, topic string) {
	t.Helper()
	transport.DisableKeepAlives, transport.TLSClientConfig = true, &tls.Config{InsecureSkipVerify: true}
	client := &http.Client{Transport: transport, Timeout: patience}
	response, err := client.Post(base+"/mpub?topic="+topic, "", strings.NewReader(strings.Repeat("m\n", backlogSize)))
	must(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Fatalf("publish to %s: %s", topic, response.Status)
	}
}

var statsClient = nsqapi.New(nil)

// targetOf returns the target for whichever process an nsqd has.
func targetOf(n *nsqd) nsqapi.Target { return nsqapi.Target{URL: supervisor.Address(n.ports.HTTP)} }

// waitRepaired waits until a topic has all channels and is not paused, and returns the topic.
func (n *nsqd) waitRepaired(t *testing.T, name string) (topic nsqstats.Topic) {
	t.Helper()
	eventually(t, func(ctx context.Context) (err error) {
		topic, _, err = statsClient.Topic(ctx, targetOf(n), name)
		if err == nil && (topic.Paused || topic.Depth > 0 || len(topic.Channels) != len(repairedChannels)) {
			err = fmt.Errorf("topic %s on %s: %+v", name, n.Name(), topic)
		}
		return err
	})
	return topic
}

// wantBacklog waits until a topic without consumers is not paused and has the whole backlog in each channel.
func (n *nsqd) wantBacklog(t *testing.T, name string) {
	t.Helper()
	testutil.Eventually(t, func() error {
		topic := n.waitRepaired(t, name)
		if slices.ContainsFunc(topic.Channels, func(c nsqstats.Channel) bool { return c.Depth != backlogSize }) {
			return fmt.Errorf("a channel lacks messages on %s: %+v", n.Name(), topic)
		}
		return nil
	})
}

// subscribeAll starts a long-polling consumer for each channel. The result waits until each has the whole backlog.
func subscribeAll(t *testing.T, topic string, lookupds ...string) (waitForBacklog func()) {
	t.Helper()
	consumers := make([]*lab.Consumer, len(repairedChannels))
	for i, channel := range repairedChannels {
		consumers[i] = newConsumer(t, lab.ConsumerConfig{Topic: topic, Channel: channel})
		must(t, discovery.Connect(consumers[i].Consumer, topic, lookupds...))
	}
	return func() {
		t.Helper()
		testutil.Eventually(t, func() error {
			for i, channel := range repairedChannels {
				if got := consumers[i].Count("m"); got < backlogSize {
					return fmt.Errorf("channel %s of %s has %d of %d messages", channel, topic, got, backlogSize)
				}
			}
			return nil
		})
	}
}

// timeDiscovery publishes to a topic that the nsqd lacks, and returns the time until a long poll returns the nsqd.
func timeDiscovery(t testing.TB, p *supervisor.Peer, topic string, n *nsqd) time.Duration {
	t.Helper()
	ctx, created := within(t, patience), make(chan error, 1)
	var start time.Time
	for query := ""; ; {
		response, err := send(ctx, http.MethodGet, p.URL("/lookup?topic="+topic+query), "", "")
		if err != nil {
			t.Fatal(err)
		}
		if start.IsZero() {
			start = time.Now()
			go func() { _, err := withQuorum(ctx, http.MethodPost, n.url("/pub?topic="+topic), "m"); created <- err }()
		}
		if strings.Contains(response.body, fmt.Sprintf(`"tcp_port":%d`, n.ports.TCP)) {
			took := time.Since(start)
			if err := <-created; err != nil {
				t.Fatal(err)
			}
			return took
		}
		if index := response.header.Get("X-Lookupd-Index"); index != "" {
			query = "&wait=30s&index=" + index
		}
	}
}

// proxiedNSQD is an nsqd that announces a proxy as its HTTP port, so that a test sees lookupd's requests.
type proxiedNSQD struct {
	*nsqd
	readOnly atomic.Bool // readOnly makes the proxy refuse every POST.

	mu       sync.Mutex
	requests []string // requests has the URIs.
	hold     *heldRequest
}

// repairStep is a point at which the proxy holds a request.
type repairStep struct {
	path string
	// effect says when the nsqd gets the request: "before" it is held, "late", or "never". The sender gets no response,
	// except with "delayed", which is otherwise like "late".
	effect string
}

type heldRequest struct {
	repairStep
	topic                   string
	reached, released, done chan struct{}
}

// proxiedNSQD returns an nsqd that has not been started.
func (w *world) proxiedNSQD(t *testing.T, name string, lookupds ...string) *proxiedNSQD {
	t.Helper()
	n := &proxiedNSQD{}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.forward(t.Context(), w, r)
	}))
	n.nsqd = w.newNSQD(supervisor.NSQDConfig{
		Name: name, Lookupds: lookupds,
		Args: []string{fmt.Sprint("-broadcast-http-port=", server.Listener.Addr().(*net.TCPAddr).Port)},
	})
	server.Start()
	t.Cleanup(server.Close)
	return n
}

func (n *proxiedNSQD) forward(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	n.requests = append(n.requests, r.RequestURI)
	hold := n.hold
	held := hold != nil && hold.path == r.URL.Path && hold.topic == r.URL.Query().Get("topic")
	if held {
		n.hold = nil
	}
	n.mu.Unlock()
	if r.Method == http.MethodPost && n.readOnly.Load() {
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	deliver := func() (httpAnswer, error) { return send(ctx, r.Method, n.url(r.RequestURI), "", "") }
	respond := func() {
		response, err := deliver()
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(response.status)
		_, _ = io.WriteString(w, response.body)
	}
	if !held {
		respond()
		return
	}
	defer close(hold.done)
	if hold.effect == "before" {
		_, _ = deliver()
	}
	close(hold.reached)
	select {
	case <-hold.released:
	case <-ctx.Done():
	}
	switch hold.effect {
	case "delayed":
		respond()
		return
	case "late":
		_, _ = deliver()
	}
	panic(http.ErrAbortHandler)
}

// holdAt makes the proxy hold the next repair of a topic at a step.
func (n *proxiedNSQD) holdAt(topic string, step repairStep) *heldRequest {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hold = &heldRequest{step, topic, make(chan struct{}), make(chan struct{}), make(chan struct{})}
	return n.hold
}

func (h *heldRequest) wait(t *testing.T) {
	t.Helper()
	select {
	case <-h.reached:
	case <-time.After(patience):
		t.Fatalf("the repair of %s has not reached %s", h.topic, h.path)
	}
}

func (h *heldRequest) release() {
	close(h.released)
	<-h.done
}

// requestsWith returns lookupd's requests whose URI contains a text.
func (n *proxiedNSQD) requestsWith(text string) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.requests), func(uri string) bool { return !strings.Contains(uri, text) })
}
