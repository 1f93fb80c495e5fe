package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/logging"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/localtoken"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/nsqdtest"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// testPeer is a host with a whole peer at the default ports. Call its methods from the test's goroutine.
type testPeer struct {
	*memnet.Host
	t        *testing.T
	name     string
	dataPath string
	flags    []string // flags apply from the next start.
	log      syncBuffer
	// trailingLogs, if set, is how many entries the log keeps behind a snapshot from the next start.
	trailingLogs uint64

	*testProcess // This is nil while the peer is down.
	// killed waits for the goroutines of a killed process, and for its disk to be as the kill has left it.
	killed sync.WaitGroup
}

// testProcess is one run of a peer.
type testProcess struct {
	daemon *daemon
	stack  *processStack
	token  string     // token is the local token, which gives admin access.
	fatal  chan error // fatal gets the error with which the process would have exited.
}

// processStack is the network as one process sees it.
type processStack struct {
	*memnet.Host
	isDead      atomic.Bool
	listenDelay atomic.Int64 // listenDelay is the time.Duration that the next call of Listen takes.
}

func (s *processStack) Listen(ctx context.Context, config net.ListenConfig, address string) (net.Listener, error) {
	time.Sleep(time.Duration(s.listenDelay.Swap(0)))
	return s.Host.Listen(ctx, config, address)
}

func (s *processStack) Dial(ctx context.Context, dialer net.Dialer, network, address string) (net.Conn, error) {
	conn, err := s.Host.Dial(ctx, dialer, network, address)
	if err == nil && s.isDead.Load() {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	return conn, err
}

// die closes the sockets of the process, and lets it open no more.
func (s *processStack) die() {
	if !s.isDead.Swap(true) {
		s.CloseSockets()
	}
}

func (p *testPeer) tcpAddress() string { return p.name + ":4160" }

func (p *testPeer) start() {
	p.t.Helper()
	if err := p.tryStart(); err != nil {
		p.t.Fatalf("start %s: %v", p.name, err)
	}
}

// tryStart is like start, for a start that may fail.
func (p *testPeer) tryStart() error {
	cfg, err := config.Parse(append([]string{
		"-data-path", p.dataPath, "-node-name", p.name, "-broadcast-address", p.name, "-insecure",
	}, p.flags...), nil)
	if err != nil {
		return err
	}
	cfg.Node.Snapshots.TrailingLogs = p.trailingLogs
	run := &testProcess{stack: &processStack{Host: p.Host}, fatal: make(chan error, 1)}
	env := environment{
		stack: run.stack,
		offerToken: func(_ netip.AddrPort, grant localtoken.Grant) (func(), error) {
			run.token = grant.Token
			return func() {}, nil
		},
		tuneRuntime: func(scheduler) {},
		logDropped:  func() uint64 { return 0 },
	}
	var exiting sync.Once
	run.daemon = newDaemon(cfg, env, logging.New(&p.log, cfg), func(err error) {
		exiting.Do(func() {
			run.stack.die()
			run.fatal <- err
		})
	})
	p.killed.Wait()
	if err := run.daemon.start(); err != nil {
		return err
	}
	p.testProcess = run
	return nil
}

func (p *testPeer) isRunning() bool { return p.testProcess != nil }

// stop shuts the peer down as SIGTERM does, if it runs.
func (p *testPeer) stop() {
	p.t.Helper()
	p.killed.Wait()
	if p.isRunning() {
		if err := p.takeProcess().daemon.stop(); err != nil {
			p.t.Errorf("stop %s: %v", p.name, err)
		}
	}
}

// takeProcess marks the peer as down, and fails the test if it has exited by itself.
func (p *testPeer) takeProcess() *testProcess {
	p.t.Helper()
	run := p.testProcess
	p.testProcess = nil
	if len(run.fatal) > 0 {
		p.t.Errorf("%s has exited: %v", p.name, <-run.fatal)
	}
	return run
}

// kill ends the peer at once, as SIGKILL does. To lose its host instead, cut that off first.
func (p *testPeer) kill() {
	p.t.Helper()
	run, disk := p.takeProcess(), p.copyDisk()
	run.stack.die()
	p.killed.Go(func() { // Goroutines cannot be killed, so they shut down unheard, and what they write is discarded.
		_ = run.daemon.stop()
		if err := errors.Join(os.RemoveAll(p.dataPath), os.Rename(disk, p.dataPath)); err != nil {
			p.t.Error(err)
		}
	})
}

// copyDisk returns the path of a copy of the data directory, as a snapshot of the disk would have it.
func (p *testPeer) copyDisk() string {
	p.t.Helper()
	path := p.t.TempDir() + "/data"
	synctest.Wait() // The peer writes nothing from here until the clock advances.
	if output, err := exec.Command("cp", "-a", p.dataPath, path).CombinedOutput(); err != nil {
		p.t.Fatalf("%v: %s", err, output)
	}
	return path
}

// awaitExit waits until the peer exits by itself, and returns why.
func (p *testPeer) awaitExit() error {
	p.t.Helper()
	err := testutil.Receive(p.t, p.fatal, p.name+" to exit")
	p.kill()
	return err
}

// response is an HTTP response with its whole body.
type response struct {
	status int
	header http.Header
	body   string
}

// client returns an HTTP client on a host.
func client(host *memnet.Host) *http.Client {
	return &http.Client{
		Timeout:   2 * time.Minute,
		Transport: &http.Transport{DialContext: netstack.DialFunc(host, net.Dialer{}), DisableKeepAlives: true},
	}
}

// send sends a request with a bearer token, unless that is "".
func send(t *testing.T, from *memnet.Host, method, url, token, body string) response {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	got, err := client(from).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer got.Body.Close()
	text, err := io.ReadAll(got.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response{got.StatusCode, got.Header, string(text)}
}

func (p *testPeer) url(path string) string { return "http://" + p.name + ":4161" + path }

// request sends an operator's request from the peer's own host, so it arrives even if that is cut off.
func (p *testPeer) request(method, path, body string) response {
	p.t.Helper()
	return send(p.t, p.Host, method, p.url(path), p.token, body)
}

// must is like request, but the request must succeed.
func (p *testPeer) must(method, path, body string) string {
	p.t.Helper()
	got := p.request(method, path, body)
	if got.status != http.StatusOK {
		p.t.Fatalf("%s %s at %s: %d %s", method, path, p.name, got.status, got.body)
	}
	return got.body
}

func decode[T any](t *testing.T, body string) (document T) {
	t.Helper()
	if err := json.Unmarshal([]byte(body), &document); err != nil {
		t.Fatalf("%v: %s", err, body)
	}
	return document
}

// fetch returns the document of a GET request that must succeed.
func fetch[T any](p *testPeer, path string) T {
	p.t.Helper()
	return decode[T](p.t, p.must(http.MethodGet, path, ""))
}

func (p *testPeer) status() api.Status {
	p.t.Helper()
	return fetch[api.Status](p, api.PathStatus)
}

// lookup returns the response to /lookup, which is empty for an unknown topic.
func (p *testPeer) lookup(topic string) registry.Topic {
	p.t.Helper()
	got := p.request(http.MethodGet, "/lookup?topic="+url.QueryEscape(topic), "")
	if got.status != http.StatusOK && got.status != http.StatusNotFound {
		p.t.Fatalf("lookup of %s at %s: %d %s", topic, p.name, got.status, got.body)
	}
	return decode[registry.Topic](p.t, got.body)
}

// lists reports whether a lookup of testTopic returns an nsqd.
func (p *testPeer) lists(n *nsqdtest.NSQD) bool {
	p.t.Helper()
	return slices.ContainsFunc(p.lookup(testTopic).Producers, func(listed registry.ProducerInfo) bool {
		return listed.ID() == n.ID()
	})
}

// omits returns the condition that a lookup of testTopic does not return an nsqd.
func (p *testPeer) omits(n *nsqdtest.NSQD) func() bool { return func() bool { return !p.lists(n) } }

// problems returns the findings of a rule of the check that are more than a pass.
func (p *testPeer) problems(rule string) []api.Finding {
	p.t.Helper()
	return slices.DeleteFunc(fetch[api.Check](p, api.PathCheck).Findings, func(f api.Finding) bool {
		return f.Rule != rule || f.Passed
	})
}

// reports returns the condition that a rule of the check has a finding of a level.
func (p *testPeer) reports(rule string, level api.Level) func() bool {
	return func() bool {
		return slices.ContainsFunc(p.problems(rule), func(f api.Finding) bool { return f.Level == level })
	}
}

// metric returns the value of a series, which is written as in the response of /metrics. An absent one has the value 0.
func (p *testPeer) metric(series string) (value float64) {
	p.t.Helper()
	if _, rest, found := strings.Cut(p.must(http.MethodGet, api.PathMetrics, ""), "\n"+series+" "); found {
		if _, err := fmt.Sscan(rest, &value); err != nil {
			p.t.Fatalf("%s: %v", series, err)
		}
	}
	return value
}
