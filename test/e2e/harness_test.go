package e2e_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nsqio/nsq/nsqlookupd"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// patience bounds every wait of a test: far beyond what a loaded machine needs.
const patience = testutil.Timeout

// stableLeader lengthens the timeouts between peers, for tests in which any election is a failure.
const stableLeader = "-raft-timing=5"

// world holds the processes of one test.
type world struct {
	*supervisor.Group
	t   testing.TB
	dir string
}

// newWorld returns an empty world that ends with the test, which fails if a
// daemon panicked or raced. The logs of a failed test are printed.
func newWorld(t testing.TB) *world {
	t.Helper()
	group, dir := lab.NewGroup(t)
	return &world{Group: group, t: t, dir: dir}
}

// within returns a context that ends after d, or with the test.
func within(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

// eventually is testutil.Eventually for a check that needs a context.
func eventually(t testing.TB, check func(context.Context) error) {
	t.Helper()
	ctx := within(t, patience)
	testutil.Eventually(t, func() error { return check(ctx) })
}

// ports returns free ports for n peers.
func ports(t testing.TB, n int) []supervisor.PeerPorts {
	t.Helper()
	p, err := testutil.FreePeerPorts(n)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// cluster starts n peers and waits until all serve.
func (w *world) cluster(n int, args ...string) *supervisor.Cluster {
	w.t.Helper()
	return w.clusterWith(lab.ClusterConfig{Peers: n, Args: args})
}

// clusterWith adds the directory and the default program to config, starts the cluster and waits until it serves.
func (w *world) clusterWith(config lab.ClusterConfig) *supervisor.Cluster {
	w.t.Helper()
	config.Lookupd, config.Dir = cmp.Or(config.Lookupd, binaries.lookupd), w.dir
	c, err := lab.NewCluster(w.Group, config)
	if err != nil {
		w.t.Fatal(err)
	}
	w.startCluster(c)
	return c
}

// startCluster starts all peers, and waits until they serve and have the newest cluster format.
func (w *world) startCluster(c *supervisor.Cluster) {
	w.t.Helper()
	w.startRelease(c)
	if err := lab.WaitFormat(w.t.Context(), fsm.NewestFormat, c.Peers...); err != nil {
		w.t.Fatal(err)
	}
}

// startRelease starts peers that may run an earlier release, and waits until they serve.
func (w *world) startRelease(c *supervisor.Cluster) {
	w.t.Helper()
	if err := lab.StartCluster(w.t.Context(), c); err != nil {
		w.t.Fatal(err)
	}
}

// leader waits for the leader.
func leader(t testing.TB, c *supervisor.Cluster) *supervisor.Peer {
	t.Helper()
	l, err := c.WaitLeader(within(t, patience))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// follower returns a running peer that does not lead.
func follower(t testing.TB, c *supervisor.Cluster) *supervisor.Peer {
	t.Helper()
	l := leader(t, c)
	for _, p := range c.Running() {
		if p != l {
			return p
		}
	}
	t.Fatal("no follower runs")
	return nil
}

// start runs a process and waits until it is ready.
func (w *world) start(p lab.Process) {
	w.t.Helper()
	if err := lab.Start(w.t.Context(), p); err != nil {
		w.t.Fatal(err)
	}
}

// restart stops a peer gracefully and starts it again. It does not wait until the peer is ready.
func restart(p *supervisor.Peer) error {
	if err := p.Stop(patience); err != nil {
		return err
	}
	return p.Start()
}

// nsqd is a running nsqd.
type nsqd struct {
	*supervisor.Process
	host  string
	ports supervisor.NSQPorts
}

// nsqd starts an nsqd that is given these V1 addresses.
func (w *world) nsqd(name string, lookupds ...string) *nsqd {
	w.t.Helper()
	return w.startNSQD(supervisor.NSQDConfig{Name: name, Lookupds: lookupds})
}

// newNSQD adds the directory and the default program to config, and returns an nsqd that has not been started.
func (w *world) newNSQD(config supervisor.NSQDConfig) *nsqd {
	w.t.Helper()
	config.Path, config.Dir = cmp.Or(config.Path, binaries.nsqd), w.dir
	d, err := lab.NewNSQD(w.Group, config)
	if err != nil {
		w.t.Fatal(err)
	}
	return &nsqd{Process: d.Process, host: d.Host, ports: d.Ports}
}

// startNSQD starts a new nsqd and waits until it is ready.
func (w *world) startNSQD(config supervisor.NSQDConfig) *nsqd {
	w.t.Helper()
	n := w.newNSQD(config)
	w.start(n)
	return n
}

// id is the producer's id.
func (n *nsqd) id() string { return producerID(n.host, n.ports.TCP) }

func (n *nsqd) url(path string) string {
	return "http://" + net.JoinHostPort(n.host, strconv.Itoa(n.ports.HTTP)) + path
}

// publish sends a message, which creates the topic.
func (n *nsqd) publish(t *testing.T, topic, body string) {
	t.Helper()
	status, answer := post(t, n.url("/pub?topic="+url.QueryEscape(topic)), "", body)
	if status != http.StatusOK {
		t.Fatalf("publish to %s: %d %s", topic, status, answer)
	}
}

// nsqadmin starts an nsqadmin and returns its base URL.
func (w *world) nsqadmin(lookupds ...string) string {
	w.t.Helper()
	return w.startNSQAdmin(supervisor.NSQAdminConfig{Lookupds: lookupds})
}

// startNSQAdmin adds the program, a port and the directory to config, starts it and
// returns its base URL.
func (w *world) startNSQAdmin(config supervisor.NSQAdminConfig) string {
	w.t.Helper()
	p, err := testutil.FreePorts(1)
	if err != nil {
		w.t.Fatal(err)
	}
	config.Name, config.Path, config.Dir, config.Port = "nsqadmin", binaries.nsqadmin, w.dir, p[0]
	w.start(w.NewNSQAdmin(config))
	return "http://" + supervisor.Address(p[0])
}

// oracle starts nsqlookupd 1.3.0 in this process and returns its V1 and HTTP
// addresses.
func oracle(t testing.TB) (tcp, http string) {
	t.Helper()
	options := nsqlookupd.NewOptions()
	options.TCPAddress, options.HTTPAddress = "127.0.0.1:0", "127.0.0.1:0"
	options.BroadcastAddress = supervisor.Loopback
	options.Logger = silent{}
	options.TombstoneLifetime, options.InactiveProducerTimeout = time.Hour, time.Hour // no test waits for them here
	daemon, err := nsqlookupd.New(options)
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- daemon.Main() }()
	t.Cleanup(func() {
		daemon.Exit()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return daemon.RealTCPAddr().String(), daemon.RealHTTPAddr().String()
}

// silent drops NSQ's log lines.
type silent struct{}

func (silent) Output(int, string) error { return nil }

// do sends one request and returns status and body; not to be answered fails
// the test.
func do(t *testing.T, method, url, contentType, body string) (int, string) {
	t.Helper()
	status, answer, err := try(within(t, 30*time.Second), method, url, contentType, body)
	if err != nil {
		t.Fatal(err)
	}
	return status, answer
}

func post(t *testing.T, url, contentType, body string) (int, string) {
	t.Helper()
	return do(t, http.MethodPost, url, contentType, body)
}

// without returns the peers but for these.
func without(peers []*supervisor.Peer, these ...*supervisor.Peer) []*supervisor.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p *supervisor.Peer) bool { return slices.Contains(these, p) })
}

// stays requires check to pass until a deadline. A check that returns after the deadline
// may have seen a later state, so it does not count.
func stays(t testing.TB, until time.Time, check func(context.Context) error) {
	t.Helper()
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for now := time.Now(); now.Before(until); now = <-ticker.C {
		if err := check(within(t, patience)); err != nil && time.Now().Before(until) {
			t.Fatalf("%v too early: %v", time.Until(until), err)
		}
	}
}

// quantiles renders p50, p99 and the longest of some times.
type quantiles struct{ p50, p99, max time.Duration }

func quantilesOf(times []time.Duration) quantiles {
	sorted := slices.Sorted(slices.Values(times))
	at := func(percent int) time.Duration { return sorted[(len(sorted)*percent+99)/100-1] }
	return quantiles{at(50), at(99), at(100)}
}

func (q quantiles) String() string {
	round := func(d time.Duration) time.Duration { return d.Round(100 * time.Microsecond) }
	return fmt.Sprintf("p50 %v, p99 %v, max %v", round(q.p50), round(q.p99), round(q.max))
}

// sameState waits until all running peers have the same index and hash.
func sameState(t testing.TB, c *supervisor.Cluster) lab.State {
	t.Helper()
	var states []lab.State
	eventually(t, func(ctx context.Context) (err error) {
		states, err = lab.CompareStates(ctx, c.Running())
		return err
	})
	return states[0]
}

// mustJSON renders v for messages.
func mustJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(text)
}
