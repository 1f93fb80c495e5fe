package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/nsqdtest"
	"github.com/lookupd/lookupd/internal/testutil"
)

// The rig runs whole peers with their real timeouts, on a virtual clock and a network in memory. It is the default for
// tests about time or order. See docs/dev/testing.md.

// maxTestTime ends a test that hangs. The timers of its peers would otherwise keep the clock and a core running.
const maxTestTime = 2 * time.Hour

// testCluster is a network with peers, each on a host of its own.
type testCluster struct {
	*memnet.Network
	t     *testing.T
	peers []*testPeer // These are the peers that have formed the cluster, named a, b, c and so on.

	overdue *time.Timer // overdue fires after maxTestTime.
}

// runCluster runs a parallel test in a bubble, once size peers with these flags are healthy voters. With a size of 0,
// the test starts its peers itself.
func runCluster(t *testing.T, size int, test func(*testing.T, *testCluster), flags ...string) {
	t.Helper()
	t.Parallel()
	runClusterAlone(t, size, test, flags...)
}

// runClusterAlone is like runCluster, for a test that changes the whole process and so cannot be parallel.
func runClusterAlone(t *testing.T, size int, test func(*testing.T, *testCluster), flags ...string) {
	t.Helper()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		overdue := time.AfterFunc(maxTestTime, func() { panic(t.Name() + " waits for something that does not happen") })
		t.Cleanup(func() { overdue.Stop() })
		c := &testCluster{Network: network, t: t, overdue: overdue}
		for i := range size {
			c.peers = append(c.peers, c.newPeer(string(rune('a'+i))))
		}
		for _, p := range c.peers {
			p.flags = slices.Concat([]string{c.joinFlag(), fmt.Sprint("-bootstrap-expect=", size)}, flags)
			p.start()
		}
		for _, p := range c.peers {
			p.awaitVoters(size)
		}
		test(t, c)
	})
}

// joinFlag returns the flag with which a peer finds the cluster.
func (c *testCluster) joinFlag() string {
	var names []string
	for _, p := range c.peers {
		names = append(names, p.name)
	}
	return "-join=" + strings.Join(names, ",")
}

// newPeer returns a peer with an empty data directory. It does not run before start, and stops at the end of the test.
func (c *testCluster) newPeer(name string, flags ...string) *testPeer {
	p := &testPeer{Host: c.Host(name), t: c.t, name: name, dataPath: c.t.TempDir() + "/data", flags: flags}
	c.t.Cleanup(func() {
		p.stop()
		if c.t.Failed() || os.Getenv("LOOKUPD_TEST_LOG") != "" {
			c.t.Logf("the log of %s:\n%s", name, p.log.String())
		}
	})
	return p
}

// stopFor stops all peers for a duration, which does not count towards maxTestTime. Days then pass at no cost.
func (c *testCluster) stopFor(duration time.Duration) {
	c.t.Helper()
	for _, p := range c.peers {
		p.stop()
	}
	c.overdue.Reset(duration + maxTestTime)
	time.Sleep(duration)
	for _, p := range c.peers {
		p.start()
	}
}

// leader waits until the running peers agree on a leader among them.
func (c *testCluster) leader() (leader *testPeer, followers []*testPeer) {
	c.t.Helper()
	running := slices.DeleteFunc(slices.Clone(c.peers), func(p *testPeer) bool { return !p.isRunning() })
	testutil.Eventually(c.t, func() error {
		name := running[0].daemon.node.Leader()
		i := slices.IndexFunc(running, func(p *testPeer) bool { return p.name == name })
		if i < 0 || slices.ContainsFunc(running, func(p *testPeer) bool { return p.daemon.node.Leader() != name }) {
			return errors.New("the peers do not agree on a running leader")
		}
		leader, followers = running[i], slices.Concat(running[:i], running[i+1:])
		return nil
	})
	return leader, followers
}

// newNSQD returns a stopped nsqd that has the addresses of these peers, or of all if none are given.
func (c *testCluster) newNSQD(name string, peers ...*testPeer) *nsqdtest.NSQD {
	if len(peers) == 0 {
		peers = c.peers
	}
	var addresses []string
	for _, p := range peers {
		addresses = append(addresses, p.tcpAddress())
	}
	return nsqdtest.New(c.t, c.Network, name, addresses...)
}

// The nsqds of startNSQD have this topic and channel.
const testTopic, testChannel = "orders", "billing"

// startNSQD is like newNSQD, but starts the nsqd with testTopic and testChannel, and waits until lookups list it.
func (c *testCluster) startNSQD(name string, peers ...*testPeer) *nsqdtest.NSQD {
	c.t.Helper()
	n := c.newNSQD(name, peers...)
	n.Create(testTopic, testChannel)
	n.Start()
	via := slices.Concat(peers, c.peers)[0]
	await(c.t, "lookups list "+name, func() bool { return via.lists(n) })
	return n
}

// awaitVoters waits like lookupctl status --wait-voters.
func (p *testPeer) awaitVoters(voters int) {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		if obstacle := p.obstacle(voters); obstacle != "" {
			return errors.New(obstacle)
		}
		return nil
	})
}

// obstacle returns what lookupctl status --wait-voters would wait for, or "".
func (p *testPeer) obstacle(voters int) string {
	p.t.Helper()
	return health.ObstacleToChange(p.status(), voters, time.Now())
}

// await waits for up to a minute until a condition holds.
func await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	testutil.Eventually(t, func() error {
		if !holds() {
			return fmt.Errorf("waited in vain until %s", what)
		}
		return nil
	})
}

// stopwatch measures the time since an event.
type stopwatch struct {
	t       *testing.T
	started time.Time
}

func startStopwatch(t *testing.T) stopwatch { return stopwatch{t, time.Now()} }

// sleepUntil sleeps until the stopwatch shows elapsed. It must not show more already.
func (s stopwatch) sleepUntil(elapsed time.Duration) {
	s.t.Helper()
	remaining := elapsed - time.Since(s.started)
	if remaining < 0 {
		s.t.Fatalf("the test is %v late for its step at %v", -remaining, elapsed)
	}
	time.Sleep(remaining)
}

// expect checks that a condition does not hold yet at the first time, and holds at the second.
func (s stopwatch) expect(after, by time.Duration, what string, holds func() bool) {
	s.t.Helper()
	if s.sleepUntil(after); holds() {
		s.t.Fatalf("%s already after %v", what, after)
	}
	s.expectBy(by, what, holds)
}

// expectBy checks that a condition holds at a time.
func (s stopwatch) expectBy(by time.Duration, what string, holds func() bool) {
	s.t.Helper()
	if s.sleepUntil(by); !holds() {
		s.t.Fatalf("after %v, it is not true that %s", by, what)
	}
}

func not(holds func() bool) func() bool { return func() bool { return !holds() } }
