package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

const (
	sideBySideToken = "0123456789abcdef"
	// plainTimeout is longer than the delay of any proxy. With go-nsq's default, a hung peer would take minutes.
	plainTimeout = 6 * time.Second
)

// TestDiscoverySideBySide runs clients of package discovery beside those of plain go-nsq, in an environment that each
// seed draws. Whatever the plain ones find or deliver, the package's must too, and a publisher must not forget a drain.
// Some clients start before the faults, and the others during them. A program with a dozen consumers must not take much
// longer to start than with plain go-nsq.
func TestDiscoverySideBySide(t *testing.T) {
	t.Parallel()
	first := testutil.Seed(t, *seedFlag)
	concurrently(t, seedCount(), 8, func(t *testing.T, i int) {
		seed := first + uint64(i)
		env := drawClientEnvironment(seed)
		t.Logf("-seed=%d: %+v", seed, env)
		s := startSideBySide(t, env)
		defer s.stopProxies() // go-nsq waits for its polls when it stops.

		draining := s.startNSQD("draining", true)
		s.startNSQD("first", true)
		mustPut(t, s.cluster.Peers[0].URL("/v1/nsqds/"+draining.id()+"?drain=true"))
		producer := s.newProducer()
		waitForNSQD(t, producer, draining, discovery.StateDraining)
		consumers := s.startConsumers("early")

		s.beginFaults()
		lateProducer := s.newProducer()
		consumers = append(consumers, s.startConsumers("late")...)
		if env.Dozen {
			consumers = append(consumers, s.compareStartOfADozen()...)
		}
		added := s.startNSQD("added", true)
		s.compareConsumers(consumers, added, s.startNSQD("unmigrated", false))
		s.comparePublishers(lateProducer)
		s.checkDrain(producer, draining, added)
	})
}

// sideBySide is the servers of one seed.
type sideBySide struct {
	*world
	t   *testing.T
	env clientEnvironment

	cluster       *supervisor.Cluster
	nsqlookupdTCP string
	proxies       []*plannedProxy
	addresses     []string // addresses has those of the proxies.
}

func startSideBySide(t *testing.T, env clientEnvironment) *sideBySide {
	s := &sideBySide{world: newWorld(t), t: t, env: env}
	args := []string{"-max-connections=200"}
	if env.Token {
		file := filepath.Join(s.dir, "tokens")
		must(t, os.WriteFile(file, []byte(sideBySideToken+"\n"), 0o600))
		args = append(args, "-lookup-token-file="+file)
	}
	s.cluster = s.world.cluster(3, args...)
	_, tcp, nsqlookupdHTTP := s.nsqlookupd("nsqlookupd")
	s.nsqlookupdTCP = tcp
	for _, plan := range env.Addresses {
		server := nsqlookupdHTTP
		if !plan.isNSQLookupd() {
			server = s.cluster.Peers[plan.Peer].HTTPAddress()
		}
		proxy := startPlannedProxy(t, plan, server)
		s.proxies, s.addresses = append(s.proxies, proxy), append(s.addresses, proxy.Listener.Addr().String())
	}
	return s
}

func (s *sideBySide) stopProxies() {
	for _, proxy := range s.proxies {
		proxy.stop()
	}
}

// startNSQD starts an nsqd that registers with nsqlookupd, and also with the peers if it has been migrated.
func (s *sideBySide) startNSQD(name string, isMigrated bool) *nsqd {
	lookupds := []string{s.nsqlookupdTCP}
	if isMigrated {
		lookupds = append(lookupds, s.cluster.TCPAddresses()...)
	}
	n := s.nsqd(name, lookupds...)
	if isMigrated && len(s.cluster.Running()) == len(s.cluster.Peers) {
		waitOpenSessions(s.t, s.cluster.Peers[0], n.id(), len(s.cluster.Peers))
	}
	return n
}

func (s *sideBySide) beginFaults() {
	if s.env.AtLimit {
		for _, p := range s.cluster.Peers {
			s.takeAllSlots(p)
		}
	}
	for _, proxy := range s.proxies {
		proxy.beginFaults(s.t)
	}
	for i, p := range s.cluster.Peers {
		if s.env.Outages[i] != outageNone {
			must(s.t, p.Kill())
		}
	}
}

// takeAllSlots opens watches until the peer refuses one. They end with the test.
func (s *sideBySide) takeAllSlots(p *supervisor.Peer) {
	for status := 0; status != http.StatusTooManyRequests; {
		request, err := http.NewRequestWithContext(within(s.t, 10*patience), "", p.URL("/v1/watch?topic=other"), nil)
		must(s.t, err)
		request.Header.Set("Authorization", "Bearer "+sideBySideToken)
		response, err := http.DefaultClient.Do(request)
		must(s.t, err)
		s.t.Cleanup(func() { _ = response.Body.Close() })
		status = response.StatusCode
	}
}

// ownClient returns the program's HTTP client, or nil if it has none.
func (s *sideBySide) ownClient() *http.Client {
	if !s.env.OwnClient {
		return nil
	}
	return &http.Client{Transport: &keyTransport{}, Timeout: plainTimeout}
}

func (s *sideBySide) token() string {
	if !s.env.Token {
		return ""
	}
	return sideBySideToken
}

// sideConsumer is a consumer with a channel of its own.
type sideConsumer struct {
	*lab.Consumer
	channel string
	// seldomPolls is true if go-nsq's polls are too rare to help the package.
	seldomPolls bool
}

func (s *sideBySide) newSideConsumer(channel string, pollInterval time.Duration, secret string) sideConsumer {
	c := newConsumer(s.t, lab.ConsumerConfig{
		Topic: "orders", Channel: channel, PollInterval: pollInterval,
		Configure: func(config *nsq.Config) { config.LookupdPollTimeout, config.AuthSecret = plainTimeout, secret },
	})
	if client := s.ownClient(); client != nil {
		c.SetLookupdHttpClient(client)
	}
	return sideConsumer{Consumer: c, channel: channel, seldomPolls: pollInterval == 0}
}

// startConsumers starts a plain consumer, the same one with Connect, and one that relies on the package alone.
func (s *sideBySide) startConsumers(prefix string) []sideConsumer {
	plain := s.newSideConsumer(prefix+"-plain", time.Second, s.token())
	connected := s.newSideConsumer(prefix+"-connect", time.Second, s.token())
	watching := s.newSideConsumer(prefix+"-watch", 0, "")

	// The watching consumer passes all that it has, and the other one as little as the README allows.
	complete, minimal := discovery.Options{Client: s.ownClient(), AuthSecret: s.token()}, discovery.Options{}
	if s.env.PassClient {
		minimal = complete
	}
	var errs [3]error
	var connecting sync.WaitGroup
	connecting.Go(func() { errs[0] = plain.ConnectToNSQLookupds(s.addresses) })
	connecting.Go(func() {
		errs[1] = discovery.ConnectWith(connected.Consumer.Consumer, "orders", minimal, s.addresses...)
	})
	connecting.Go(func() {
		errs[2] = discovery.ConnectWith(watching.Consumer.Consumer, "orders", complete, s.addresses...)
	})
	connecting.Wait()
	must(s.t, errors.Join(errs[:]...))
	return []sideConsumer{plain, connected, watching}
}

// compareStartOfADozen connects a dozen consumers one after the other, as a service does when it starts. Each follows a
// plain one, so that both kinds meet the same load of the machine. It returns those of the package.
func (s *sideBySide) compareStartOfADozen() (consumers []sideConsumer) {
	const (
		dozen = 12
		// maxExtraTime is more than the 1.25 s for which Connect may wait for go-nsq's first poll and for its own
		// dials. A Connect that waits for a silent address takes 2.5 s.
		maxExtraTime = dozen * 1500 * time.Millisecond
	)
	options := discovery.Options{Client: s.ownClient(), AuthSecret: s.token()}
	var plainTook, connectTook time.Duration
	for i := range dozen {
		plain := s.newSideConsumer(fmt.Sprint("dozen-plain-", i), 0, s.token())
		began := time.Now()
		must(s.t, plain.ConnectToNSQLookupds(s.addresses))
		plainTook += time.Since(began)

		connected := s.newSideConsumer(fmt.Sprint("dozen-connect-", i), 0, s.token())
		began = time.Now()
		must(s.t, discovery.ConnectWith(connected.Consumer.Consumer, "orders", options, s.addresses...))
		connectTook += time.Since(began)
		consumers = append(consumers, connected)
	}
	s.t.Logf("a dozen consumers have started in %v with plain go-nsq, and in %v with Connect", plainTook, connectTook)
	if connectTook > plainTook+maxExtraTime {
		s.t.Errorf("Connect has delayed their start by more than %v", maxExtraTime)
	}
	return consumers
}

// compareConsumers publishes to two new nsqds. It expects the same of the plain consumers and the package's, so the
// plain ones show that the expectation is fair.
func (s *sideBySide) compareConsumers(consumers []sideConsumer, added, unmigrated *nsqd) {
	for _, n := range []*nsqd{added, unmigrated} {
		mustPost(s.t, n.url("/topic/create?topic=orders"))
		for _, c := range consumers {
			mustPost(s.t, n.url("/channel/create?topic=orders&channel="+c.channel))
		}
		n.publish(s.t, "orders", n.Name())
	}
	var fromPeers, fromAll []string
	if s.env.hasQuorum() && s.env.peerPasses(requestLookup) {
		fromPeers, fromAll = []string{added.Name()}, []string{added.Name()}
	}
	if s.env.nsqlookupdPasses(requestLookup) {
		fromAll = []string{added.Name(), unmigrated.Name()}
	}
	testutil.Eventually(s.t, func() (err error) {
		for _, c := range consumers {
			want := fromAll
			if c.seldomPolls {
				want = fromPeers
			}
			err = errors.Join(err, c.Expect(want...))
		}
		return err
	})
}

func (s *sideBySide) newProducer() *discovery.Producer {
	config := nsq.NewConfig()
	config.AuthSecret = s.token()
	p, err := discovery.NewProducerWith(config, discovery.Options{Client: s.ownClient()}, s.addresses...)
	must(s.t, err)
	s.t.Cleanup(p.Stop)
	return p
}

// comparePublishers publishes with an nsq.Producer, whose program reads /nodes for an address, and then with p.
func (s *sideBySide) comparePublishers(p *discovery.Producer) {
	if !s.env.peerPasses(requestNodes) && !s.env.nsqlookupdPasses(requestNodes) {
		return
	}
	var address string
	turn := 0
	eventually(s.t, func(ctx context.Context) (err error) {
		turn++
		address, err = s.firstNode(ctx, s.addresses[turn%len(s.addresses)])
		return err
	})
	plain, err := nsq.NewProducer(address, lab.QuietConfig())
	must(s.t, err)
	defer plain.Stop()
	must(s.t, plain.Publish("late", []byte("plain")))
	must(s.t, p.PublishContext(within(s.t, patience), "late", []byte("discovery")))
}

// firstNode returns the TCP address of an nsqd that a server knows, with or without a quorum.
func (s *sideBySide) firstNode(ctx context.Context, server string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, "", "http://"+server+"/nodes?consistency=stale", nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+sideBySideToken)
	client := &http.Client{Transport: &keyTransport{http.Transport{DisableKeepAlives: true}}, Timeout: plainTimeout}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	var nodes struct {
		Producers []struct {
			Host string `json:"broadcast_address"`
			Port int    `json:"tcp_port"`
		}
	}
	if json.NewDecoder(response.Body).Decode(&nodes) != nil || len(nodes.Producers) == 0 {
		return "", fmt.Errorf("%s lists no nsqd: %s", server, response.Status)
	}
	return net.JoinHostPort(nodes.Producers[0].Host, strconv.Itoa(nodes.Producers[0].Port)), nil
}

// checkDrain checks that a publisher that knew of a drain before the faults still avoids that nsqd.
func (s *sideBySide) checkDrain(p *discovery.Producer, draining, added *nsqd) {
	peerListsNSQDs := s.env.hasQuorum() && s.env.peerPasses(requestNSQDs, requestNodes)
	if peerListsNSQDs || s.env.nsqlookupdPasses(requestNodes) {
		waitForNSQD(s.t, p, added, discovery.StateIdle) // This shows that it has a list from during the faults.
	}
	for range 100 {
		must(s.t, p.PublishContext(within(s.t, patience), "early", []byte("m")))
	}
	if got := draining.stats(s.t, "early"); len(got) > 0 || stateOf(p, draining) != discovery.StateDraining {
		s.t.Errorf("the publisher has forgotten the drain: it has %+v, and the nsqd has %+v", p.NSQDs(), got)
	}
}

// stateOf returns the state of an nsqd in a publisher, or "" if that does not know it.
func stateOf(p *discovery.Producer, n *nsqd) discovery.State {
	for _, status := range p.NSQDs() {
		if status.Address == n.id() {
			return status.State
		}
	}
	return ""
}

func waitForNSQD(t *testing.T, p *discovery.Producer, n *nsqd, state discovery.State) {
	t.Helper()
	testutil.Eventually(t, func() error {
		if stateOf(p, n) != state {
			return fmt.Errorf("the publisher has %+v, want %s to be %s", p.NSQDs(), n.Name(), state)
		}
		return nil
	})
}
