package e2e_test

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/lab"
)

var (
	seedsFlag   = flag.Int("seeds", 0, "number of seeds, in tests with several; the default is 8, or 1 with -seed N")
	lookupdFlag = flag.String("lookupd", "", "lookupd executable for the fleet's tests, instead of this checkout's")
)

const (
	diffPeers = 3
	// diffWorkers is how many topics are changed or compared at a time.
	diffWorkers = 8
	// diffSettleTimeout covers the slowest documented change: a name that was deleted and created again can wait for a
	// PING 5 s later (docs/differences.md, 6), and nsqd sends one every 15 s.
	diffSettleTimeout = 40 * time.Second
	// diffQuietPeriod is longer than a peer queues a command, so the comparison after it sees the effect of all.
	diffQuietPeriod = 2 * time.Second
)

// TestFleetDifferential applies random histories of creates, deletes, tombstones and subscriptions to real nsqds that
// are connected to both three peers and an nsqlookupd. No step waits for lookupd to commit what an nsqd has sent. In
// the end, each peer must agree with nsqlookupd, except as docs/differences.md says.
//
// The servers share the nsqds, so they receive the same commands even where nsqd orders them by chance. A stall that
// makes an nsqd reconnect would break that, so the test does not run in parallel.
func TestFleetDifferential(t *testing.T) {
	inOwnNetwork(t, func(t *testing.T, n *network) {
		first, seeds := testutil.Seed(t, *seedFlag), seedCount()
		t.Logf("%d seeds", seeds)
		f := startDiffFleet(t, n)
		var topics []*diffTopic
		for i := range seeds {
			topics = append(topics, drawDiffTopics(f, first+uint64(i))...)
		}

		began := time.Now()
		forEachDiffTopic(topics, func(d *diffTopic) { d.run(t.Context()) })
		applied := time.Now()
		f.settle(t, topics)
		t.Logf("%d topics: the steps took %v and settling %v", len(topics),
			applied.Sub(began).Round(time.Second), time.Since(applied).Round(time.Second))
		f.checkConnections(t)
		reportDiffTopics(t, topics)
		sameState(t, f.cluster)
	})
}

const defaultSeedCount = 8

// seedCount returns how many consecutive seeds to run. A seed that is named on the command line runs alone, unless
// -seeds asks for more.
func seedCount() int {
	count := defaultSeedCount
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "seed" && *seedFlag != 0 {
			count = 1
		}
	})
	return cmp.Or(*seedsFlag, count)
}

// diffFleet is what all seeds share.
type diffFleet struct {
	cluster    *supervisor.Cluster
	nsqlookupd string // nsqlookupd is a base URL.
	nsqds      []*diffNSQD
	client     *http.Client
}

// diffNSQD is an nsqd that reaches nsqlookupd through a relay.
type diffNSQD struct {
	*lab.NSQD
	relay *commandRelay
}

// node returns the name of the nsqd in /topic/tombstone.
func (d *diffNSQD) node() string { return fmt.Sprintf("%s:%d", d.Host, d.Ports.HTTP) }

func startDiffFleet(t *testing.T, n *network) *diffFleet {
	t.Helper()
	w := newWorld(t)
	nsqds := lab.NewFleet(n.Network, w.Group, lab.FleetConfig{NSQD: binaries.nsqd, Dir: w.dir})
	config := lab.ClusterConfig{
		Lookupd: cmp.Or(*lookupdFlag, binaries.lookupd), Dir: w.dir,
		Args: append([]string{"-insecure", stableLeader}, noExpiry...),
	}
	for i := range diffPeers {
		config.Hosts = append(config.Hosts, n.host(string(rune('a'+i))))
	}
	c, err := lab.NewCluster(w.Group, config)
	must(t, err)
	w.startCluster(c)
	reference, err := lab.NewNSQLookupd(w.Group, lab.NSQLookupdConfig{
		Name: "nsqlookupd", Path: nsqlookupdPath(t), Dir: w.dir, Host: n.host("ref"), Args: noExpiry,
	})
	must(t, err)
	w.start(reference)

	f := &diffFleet{cluster: c, nsqlookupd: "http://" + reference.HTTPAddress, client: &http.Client{
		Timeout: patience,
		Transport: &http.Transport{
			MaxIdleConnsPerHost: diffWorkers, IdleConnTimeout: time.Second,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		},
	}}
	t.Cleanup(f.client.CloseIdleConnections)
	for _, kind := range []lab.Kind{lab.Plain, lab.Published, lab.SNAT, lab.TLS} {
		// nsqd sends each command to one server after the other. The relay is last, so the peers have answered all
		// commands that it has seen.
		relay := startCommandRelay(t, reference.TCPAddress)
		d, err := nsqds.NewNSQD(kind, append(c.TCPAddresses(), relay.address))
		must(t, err)
		w.start(d)
		f.nsqds = append(f.nsqds, &diffNSQD{d, relay})
	}
	for _, server := range append(f.peerURLs(), f.nsqlookupd) {
		eventually(t, func(ctx context.Context) error {
			lists, err := f.readLists(ctx, server)
			if err == nil && len(lists.Producers) != len(f.nsqds) {
				err = fmt.Errorf("%s lists %d nsqds, want %d", server, len(lists.Producers), len(f.nsqds))
			}
			return err
		})
	}
	return f
}

func (f *diffFleet) peerURLs() (urls []string) {
	for _, p := range f.cluster.Peers {
		urls = append(urls, p.URL(""))
	}
	return urls
}

// diffResponse is a response with status 200 or 404.
type diffResponse struct {
	found   bool
	body    []byte
	retried bool // retried is set if an earlier attempt, which may have taken effect, got NO_QUORUM.
}

// request returns an error unless the status is 200 or 404. It retries NO_QUORUM.
func (f *diffFleet) request(ctx context.Context, method, url string) (r diffResponse, _ error) {
	err := retryNoQuorum(ctx, func() error {
		request, err := http.NewRequestWithContext(ctx, method, url, nil)
		if err != nil {
			return err
		}
		response, err := f.client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		r.found = response.StatusCode == http.StatusOK
		switch r.body, err = io.ReadAll(response.Body); {
		case err != nil, r.found, response.StatusCode == http.StatusNotFound:
			return err
		case response.Header.Get("X-Lookupd-Error") == "NO_QUORUM", strings.Contains(string(r.body), `"NO_QUORUM"`):
			r.retried = true
			return fmt.Errorf("%w: %s %s", errNoQuorum, method, url)
		}
		return fmt.Errorf("%s %s: %s %.300s", method, url, response.Status, r.body)
	})
	return r, err
}

// settle leaves the differences that remain in each topic. It compares until there are none or the time is up, and
// then compares everything again, because a queued command can also end an agreement.
func (f *diffFleet) settle(t *testing.T, topics []*diffTopic) {
	t.Helper()
	deadline := time.Now().Add(diffSettleTimeout)
	for range 2 {
		time.Sleep(diffQuietPeriod)
		for open := f.compare(t, topics); len(open) > 0 && time.Now().Before(deadline); open = f.compare(t, open) {
			time.Sleep(time.Second / 2)
		}
	}
}

// checkConnections fails the test if an nsqd has reconnected to a server, which then got other commands than the rest.
func (f *diffFleet) checkConnections(t *testing.T) {
	t.Helper()
	for _, d := range f.nsqds {
		log, err := os.ReadFile(d.LogPath())
		must(t, err)
		if n := strings.Count(string(log), "LOOKUP connecting to"); n != diffPeers+1 {
			t.Errorf("%s made %d connections to %d servers, which can cause differences", d.Name(), n, diffPeers+1)
		}
	}
}

// forEachDiffTopic calls do for diffWorkers topics at a time.
func forEachDiffTopic(topics []*diffTopic, do func(*diffTopic)) {
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, diffWorkers)
	for _, d := range topics {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			do(d)
		})
	}
	wg.Wait()
}

// reportDiffTopics fails the test for each topic with a mismatch, and shows the steps that led to it.
func reportDiffTopics(t *testing.T, topics []*diffTopic) {
	t.Helper()
	seeds, allowed := map[string]map[uint64]bool{}, map[string]int{}
	for _, d := range topics {
		var lines []string
		for _, m := range slices.Concat(d.failures, d.differences) {
			if m.allowedBy != 0 {
				allowed[fmt.Sprintf("%s (docs/differences.md, %d)", m.kind, m.allowedBy)]++
				continue
			}
			if seeds[m.kind] == nil {
				seeds[m.kind] = map[uint64]bool{}
			}
			seeds[m.kind][d.seed] = true
			lines = append(lines, m.kind+": "+m.detail)
		}
		if len(lines) > 0 {
			t.Errorf("seed %d, topic %s:\n%s\nsteps:\n  %s", d.seed, d.name, strings.Join(lines, "\n"),
				strings.Join(d.trace, "\n  "))
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(allowed)) {
		t.Logf("allowed %d times: %s", allowed[kind], kind)
	}
	for _, kind := range slices.Sorted(maps.Keys(seeds)) {
		t.Logf("failed in %d seeds: %s", len(seeds[kind]), kind)
	}
}

// relayedCommand is a REGISTER or UNREGISTER.
type relayedCommand struct {
	verb string
	registry.Name
}

// commandRelay forwards the connection of one nsqd to nsqlookupd, and records the commands that have been answered.
type commandRelay struct {
	address string

	mu      sync.Mutex
	byTopic map[string][]relayedCommand
	changed chan struct{} // changed is closed and replaced when a command is recorded.
}

func startCommandRelay(t *testing.T, server string) *commandRelay {
	t.Helper()
	listener, err := net.Listen("tcp", net.JoinHostPort(lab.Address, "0"))
	must(t, err)
	r := &commandRelay{
		address: listener.Addr().String(), byTopic: map[string][]relayedCommand{}, changed: make(chan struct{}),
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); wg.Wait() })
	wg.Go(func() {
		client, err := listener.Accept()
		if err == nil {
			err = r.forward(t.Context(), client, server)
		}
		if t.Context().Err() == nil {
			t.Errorf("relay to nsqlookupd: %v", err)
		}
	})
	return r
}

// forward passes on one command and its response at a time, until either fails.
func (r *commandRelay) forward(ctx context.Context, client net.Conn, address string) error {
	defer client.Close()
	defer context.AfterFunc(ctx, func() { _ = client.Close() })()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer server.Close()
	for commands := bufio.NewReader(client); ; {
		line, err := commands.ReadString('\n')
		if err != nil {
			return err
		}
		if _, err = io.WriteString(server, line); err == nil && strings.HasSuffix(line, "IDENTIFY\n") {
			err = copyFrame(server, commands)
		}
		if err == nil {
			err = copyFrame(client, server)
		}
		if err != nil {
			return err
		}
		if words := append(strings.Fields(line), ""); strings.HasSuffix(words[0], "REGISTER") {
			command := relayedCommand{words[0], registry.Name{Topic: words[1], Channel: words[2]}}
			r.mu.Lock()
			r.byTopic[command.Topic] = append(r.byTopic[command.Topic], command)
			close(r.changed)
			r.changed = make(chan struct{})
			r.mu.Unlock()
		}
	}
}

// copyFrame copies a length and that many bytes.
func copyFrame(to io.Writer, from io.Reader) error {
	var length uint32
	if err := binary.Read(from, binary.BigEndian, &length); err != nil {
		return err
	}
	frame := append(binary.BigEndian.AppendUint32(nil, length), make([]byte, length)...)
	if _, err := io.ReadFull(from, frame[4:]); err != nil {
		return err
	}
	_, err := to.Write(frame)
	return err
}

// await returns the commands about a topic as soon as there are at least n, or when ctx is done. It does not poll,
// because a peer would use the delay to commit them.
func (r *commandRelay) await(ctx context.Context, topic string, n int) []relayedCommand {
	for {
		r.mu.Lock()
		commands, changed := slices.Clone(r.byTopic[topic]), r.changed
		r.mu.Unlock()
		if len(commands) >= n {
			return commands
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return commands
		}
	}
}
