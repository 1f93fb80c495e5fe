package kubernetes_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/test/lab"
)

// ordersTopic is the topic with a steady flow of messages.
const ordersTopic = "orders"

// clientTimeout is how long clients may need to find the cluster again: DNS caches a name for 30 s, and nsqd can take
// two of its 15 s heartbeats to reconnect.
const clientTimeout = 90 * time.Second

// route is a way in which a client reaches lookupd.
type route string

const (
	newConnections  route = "the Service, on new connections"
	keptConnections route = "the Service, on kept connections"
	peerNames       route = "the names of all peers, in turn"
	nsqdConnections route = "an nsqd's connections, of which it needs one"
)

var (
	allRoutes = []route{newConnections, keptConnections, peerNames, nsqdConnections}
	// rolloutRoutes survive a restart of one pod after another. DNS may have old addresses for the names of the peers.
	rolloutRoutes = []route{newConnections, keptConnections, nsqdConnections}
)

// traffic uses the cluster as an application would, and records what it was promised.
type traffic struct {
	nsqds     []nsqd
	orders    lab.Traffic
	consumers []*lab.Consumer
	stop      func()
	// writing is held while a name is created.
	writing sync.Mutex

	mu       sync.Mutex
	attempts map[route]int
	failures map[route][]error
	created  []string        // topics that lookupd has acknowledged, and that no nsqd has
	firsts   map[string]nsqd // topics whose only message an nsqd has accepted
	refusals []error         // of nsqds, which the tests never disturb
}

// startTraffic starts two nsqds, their publishers and their consumers.
func startTraffic(t *testing.T, o operator) *traffic {
	t.Helper()
	tr := &traffic{attempts: map[route]int{}, failures: map[route][]error{}, firsts: map[string]nsqd{}}
	for _, name := range []string{"nsqd-0", "nsqd-1"} {
		tr.nsqds = append(tr.nsqds, o.startNSQD(t, name, peerAddresses(4160)...))
	}
	eventually(t, clientTimeout, func() error { return createChannels(ordersTopic) })
	// An nsqd that has registered one topic knows where to fetch the channels of the next.
	for _, topic := range []string{"connected", ordersTopic} {
		for _, n := range tr.nsqds {
			eventually(t, clientTimeout, func() error {
				return errors.Join(post(nsqdClient, string(n)+":4151/topic/create?topic="+topic, ""),
					lookUp(lookupdClient, service, topic, n))
			})
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	tr.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(tr.stop)
	// every starts each call in a goroutine of its own, so that a request that hangs does not hide others.
	every := func(interval time.Duration, f func(i int)) {
		wg.Go(func() {
			ticker := time.NewTicker(interval)
			defer ticker.Stop()
			for i := 0; ctx.Err() == nil; i++ {
				wg.Go(func() { f(i) })
				<-ticker.C
			}
		})
	}
	for _, channel := range channels {
		consumer := consume(t, channel)
		tr.consumers = append(tr.consumers, consumer)
		context.AfterFunc(ctx, consumer.Stop)
	}
	kept := &http.Client{Timeout: lookupdClient.Timeout, Transport: &http.Transport{}}
	impatient := newClient(2 * time.Second)
	every(100*time.Millisecond, func(int) { tr.lookUp(newConnections, lookupdClient, service) })
	every(100*time.Millisecond, func(int) { tr.lookUp(keptConnections, kept, service) })
	every(200*time.Millisecond, func(i int) {
		addresses := peerAddresses(4161)
		first := i % len(addresses)
		tr.lookUp(peerNames, impatient, slices.Concat(addresses[first:], addresses[:first])...)
	})
	for _, n := range tr.nsqds {
		sockets := n.socketTable(t)
		every(200*time.Millisecond, func(int) { tr.record(nsqdConnections, checkConnected(sockets)) })
	}
	every(100*time.Millisecond, tr.publishOrder)
	every(500*time.Millisecond, tr.createTopic)
	every(2*time.Second, tr.publishFirst)
	return tr
}

func (tr *traffic) locked(f func()) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	f()
}

func consume(t *testing.T, channel string) *lab.Consumer {
	t.Helper()
	consumer, err := lab.NewConsumer(lab.ConsumerConfig{
		Topic: ordersTopic, Channel: channel, PollInterval: 5 * time.Second,
		Configure: func(c *nsq.Config) { c.LookupdPollTimeout = 2 * time.Second },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := consumer.ConnectToNSQLookupds(peerAddresses(4161)); err != nil {
		t.Fatal(err)
	}
	return consumer
}

// lookUp tries the addresses in turn, as go-nsq does, and records a failure if none lists both nsqds.
func (tr *traffic) lookUp(r route, client *http.Client, addresses ...string) {
	var err error
	for _, address := range addresses {
		if err = lookUp(client, address, ordersTopic, tr.nsqds...); err == nil {
			break
		}
	}
	tr.record(r, err)
}

// record counts an attempt to use a route, and its failure.
func (tr *traffic) record(r route, err error) {
	tr.locked(func() {
		tr.attempts[r]++
		if err != nil {
			tr.failures[r] = append(tr.failures[r], fmt.Errorf("%s: %w", time.Now().Format("15:04:05.000"), err))
		}
	})
}

func (tr *traffic) publishOrder(i int) {
	n := tr.nsqds[i%len(tr.nsqds)]
	tr.orders.Publish(1, func(bodies []string) error { return n.publish(ordersTopic, bodies[0]) })
}

// createTopic creates a topic that no nsqd could register again if lookupd lost it.
func (tr *traffic) createTopic(i int) {
	if !tr.writing.TryLock() {
		return
	}
	defer tr.writing.Unlock()
	if topic := fmt.Sprint("created-", i); post(lookupdClient, service+"/topic/create?topic="+topic, "") == nil {
		tr.locked(func() { tr.created = append(tr.created, topic) })
	}
}

// publishFirst publishes to a topic that is new to an nsqd, which must learn its channels from lookupd.
func (tr *traffic) publishFirst(i int) {
	topic, n := fmt.Sprint("first-", i), tr.nsqds[i%len(tr.nsqds)]
	tr.writing.Lock()
	err := createChannels(topic)
	tr.writing.Unlock()
	if err != nil {
		return // Without an acknowledgement, nothing was promised.
	}
	err = n.publish(topic, "first")
	tr.locked(func() {
		if tr.firsts[topic] = n; err != nil {
			tr.refusals = append(tr.refusals, err)
		}
	})
}

// verify fails the test if a registration or a message is lost, or if one of these routes has failed
// since the last call. It returns once all routes work.
func (tr *traffic) verify(t *testing.T, flawless ...route) {
	t.Helper()
	var created []string
	var firsts map[string]nsqd
	orders := tr.orders.Acknowledged()
	tr.locked(func() {
		created = slices.Clone(tr.created)
		firsts, tr.firsts = tr.firsts, map[string]nsqd{}
	})
	eventually(t, clientTimeout, func() (err error) {
		for _, address := range append(peerAddresses(4161), service) {
			err = errors.Join(err, lookUp(lookupdClient, address, ordersTopic, tr.nsqds...))
		}
		for _, consumer := range tr.consumers {
			err = errors.Join(err, consumer.Expect(orders...))
		}
		return err
	})
	var registry struct{ Topics []string }
	if err := get(lookupdClient, service+"/topics", &registry); err != nil {
		t.Fatal(err)
	}
	for _, topic := range created {
		if !slices.Contains(registry.Topics, topic) {
			t.Errorf("the acknowledged topic %s is lost", topic)
		}
	}
	for topic, n := range firsts {
		eventually(t, clientTimeout, func() error {
			return errors.Join(n.checkFirstMessage(topic), lookUp(lookupdClient, service, topic, n))
		})
	}

	time.Sleep(lookupdClient.Timeout) // Lookups that hang now belong to this call.
	tr.locked(func() {
		t.Logf("%d acknowledged topics are there, and the first messages of %d new ones", len(created), len(firsts))
		for _, r := range allRoutes {
			failures := tr.failures[r]
			t.Logf("%d of %d attempts failed at %s", len(failures), tr.attempts[r], r)
			if slices.Contains(flawless, r) && len(failures) > 0 {
				t.Errorf("no attempt may fail at %s:\n%v", r, errors.Join(failures[:min(len(failures), 5)]...))
			}
		}
		if refusals := append(tr.orders.Errors(), tr.refusals...); len(refusals) > 0 {
			t.Errorf("nsqd has refused %d messages: %v", len(refusals), refusals[0])
		}
		clear(tr.attempts)
		clear(tr.failures)
		tr.refusals = nil
	})
}
