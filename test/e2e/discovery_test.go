package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// TestConnect: a consumer hears of a new nsqd from whichever peer is there.
func TestConnect(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	in := newInbox(t, "orders")
	if err := discovery.Connect(in.Consumer, "orders", c.HTTPAddresses()...); err != nil {
		t.Fatal(err)
	}
	for i, p := range c.Peers {
		if err := p.Kill(); err != nil {
			t.Fatal(err)
		}
		name := fmt.Sprint("nsqd-", i)
		w.nsqd(name, c.TCPAddresses()...).publish(t, "orders", name)
		awaitMessages(t, in, name)
		w.start(p)
	}
}

// TestConnectToNSQLookupd: with plain nsqlookupds it does what go-nsq does.
func TestConnectToNSQLookupd(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	tcp, http := oracle(t)
	w.nsqd("nsqd", tcp).publish(t, "orders", "x")
	eventually(t, func(ctx context.Context) error { // go-nsq asks once, and then after minutes
		status, body, err := supervisor.Get(ctx, "http://"+http+"/lookup?topic=orders")
		if err == nil && (status != 200 || !strings.Contains(string(body), "tcp_port")) {
			err = fmt.Errorf("not registered yet: %d %s", status, body)
		}
		return err
	})
	in := newInbox(t, "orders")
	if err := discovery.Connect(in.Consumer, "orders", http); err != nil {
		t.Fatal(err)
	}
	awaitMessages(t, in, "x")
	producer, err := discovery.NewProducer(nsq.NewConfig(), http)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Stop()
	if err := producer.Publish("orders", []byte("y")); err != nil {
		t.Fatal(err)
	}
	awaitMessages(t, in, "y")
}

// messages returns how many of the topic orders an nsqd ever got.
func messages(t *testing.T, n *nsqd) (count int) {
	t.Helper()
	for _, topic := range n.stats(t, "orders") {
		count += int(topic.Messages)
	}
	return count
}

// TestRefusedMessages: whoever publishes what nsqd refuses hears the reason at once, and messages
// of others that are under way are not sent again.
// It does not run in parallel, because a publish that takes a second is sent again.
func TestRefusedMessages(t *testing.T) {
	const secret = "0123456789abcdef"
	w := newWorld(t)
	authorizes := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(out, `{"ttl": 3600, "identity": "test", "authorizations": [{"topic": "^orders$", "channels": [".*"], "permissions": ["publish"]}]}`)
	}))
	t.Cleanup(authorizes.Close)
	tokens := filepath.Join(w.dir, "tokens")
	must(t, os.WriteFile(tokens, []byte(secret+"\n"), 0o600))
	lookupd := w.NewPeer(supervisor.PeerConfig{
		Name: "a", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0],
		Args: []string{"-lookup-token-file=" + tokens},
	})
	w.start(lookupd)
	var nsqds []*nsqd
	for i := range 2 {
		p, err := testutil.FreePorts(2)
		must(t, err)
		nsqds = append(nsqds, w.startNSQD(supervisor.NSQDConfig{
			Name: fmt.Sprint("nsqd-", i), Ports: supervisor.NSQPorts{TCP: p[0], HTTP: p[1]}, Host: supervisor.Loopback, Lookupds: []string{lookupd.TCPAddress()},
			Args: []string{"--auth-http-address=" + authorizes.Listener.Addr().String(), "--http-client-connect-timeout=30s", "--http-client-request-timeout=30s"},
		}))
	}
	config := nsq.NewConfig()
	config.AuthSecret = secret
	producer, err := discovery.NewProducer(config, lookupd.HTTPAddress())
	must(t, err)
	defer producer.Stop()
	must(t, producer.PublishContext(within(t, patience), "orders", []byte("first")))
	const each = 500
	var others sync.WaitGroup
	for range 8 {
		others.Go(func() {
			for range each {
				if err := producer.PublishContext(within(t, patience), "orders", []byte("x")); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 20 {
		err := producer.Publish("forbidden", []byte("x"))
		if !errors.Is(err, discovery.ErrInvalid) || !strings.Contains(err.Error(), "E_UNAUTHORIZED") {
			t.Errorf("a topic without permission: %v", err)
		}
		if err := producer.DeferredPublish("orders", 2*time.Hour, []byte("x")); !errors.Is(err, discovery.ErrInvalid) || !strings.Contains(err.Error(), "E_INVALID") {
			t.Errorf("a delay above nsqd's limit: %v", err)
		}
	}
	others.Wait()
	got := messages(t, nsqds[0]) + messages(t, nsqds[1])
	if want := 8*each + 1; got != want {
		t.Errorf("the nsqds got %d messages, want %d", got, want)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if err := producer.PublishContext(ended, "orders", []byte("x")); !errors.Is(err, context.Canceled) || messages(t, nsqds[0])+messages(t, nsqds[1]) != got {
		t.Errorf("published after the end: %v", err)
	}
}

// TestProducer: nothing that was acknowledged is lost while nsqds are restarted, and one that
// is being drained gets nothing.
func TestProducer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	producer, err := discovery.NewProducer(nsq.NewConfig(), c.HTTPAddresses()...)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Stop()
	in := newInbox(t, "orders")
	if err := discovery.Connect(in.Consumer, "orders", c.HTTPAddresses()...); err != nil {
		t.Fatal(err)
	}
	waits := make(chan error, 1)
	go func() { waits <- producer.PublishContext(within(t, patience), "orders", []byte("first")) }() // there is no nsqd yet
	var all []*nsqd
	for i := range 3 {
		all = append(all, w.nsqd(fmt.Sprint("nsqd-", i), c.TCPAddresses()...))
	}
	if err := <-waits; err != nil {
		t.Fatal(err)
	}
	drained := all[2]
	waitOpenSessions(t, c.Peers[0], drained.id(), len(c.Peers))
	mustPut(t, c.Peers[0].URL("/v1/nsqds/"+drained.id()+"?drain=true"))
	var sent []string
	publish := func(n int) {
		t.Helper()
		for range n {
			m := fmt.Sprint(len(sent))
			if err := producer.PublishContext(within(t, patience), "orders", []byte(m)); err != nil {
				t.Fatal(err)
			}
			sent = append(sent, m)
		}
	}
	eventually(t, func(context.Context) error { // it takes a moment to hear of the mark
		before := messages(t, drained)
		publish(50)
		if after := messages(t, drained); after != before {
			return fmt.Errorf("%d messages went to an nsqd that is being drained", after-before)
		}
		return nil
	})
	for _, n := range all[:2] {
		ended := make(chan error, 1)
		go func() { ended <- n.Stop(patience) }()
		publish(200)
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		w.start(n)
	}
	awaitMessages(t, in, sent...)
	for _, bad := range []error{
		producer.Publish("no topic", []byte("x")), producer.Publish("orders", nil), producer.Publish("orders", make([]byte, 2<<20)),
		producer.MultiPublish("orders", nil), producer.MultiPublish("orders", [][]byte{make([]byte, 1<<20), make([]byte, 1<<20), make([]byte, 1<<20), make([]byte, 1<<20), make([]byte, 1<<20)}),
	} {
		if !errors.Is(bad, discovery.ErrInvalid) {
			t.Errorf("got %v", bad)
		}
	}
	if err := producer.MultiPublish("orders", [][]byte{[]byte("a"), []byte("b")}); err != nil {
		t.Error(err)
	}
	if err := producer.DeferredPublish("orders", 10*time.Millisecond, []byte("later")); err != nil {
		t.Error(err)
	}
	awaitMessages(t, in, "a", "b", "later")
	producer.Stop()
	if err := producer.Publish("orders", []byte("x")); !errors.Is(err, discovery.ErrStopped) {
		t.Errorf("after Stop: %v", err)
	}
}

// TestStopConsumers: a consumer may be stopped at any moment while nsqds come and go, and package discovery
// leaves no goroutine. (go-nsq forgets a handler if nsqd ends in the instant in which it connects.)
// The test is not parallel, since others have consumers too.
func TestStopConsumers(t *testing.T) {
	w := newWorld(t)
	c := w.cluster(3)
	all := []*nsqd{w.nsqd("nsqd-a", c.TCPAddresses()...), w.nsqd("nsqd-b", c.TCPAddresses()...)}
	for _, n := range all {
		n.publish(t, "orders", "x")
	}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		var running sync.WaitGroup
		for range 50 {
			running.Go(func() {
				for range 20 {
					consumer, err := lab.NewConsumer(lab.ConsumerConfig{
						Topic: "orders", Channel: "c",
						Handle: func(*nsq.Message) error { return errors.New("requeue") },
					})
					if err != nil {
						t.Error(err)
						return
					}
					if err := discovery.Connect(consumer.Consumer, "orders", c.HTTPAddresses()...); err != nil {
						t.Error(err)
					}
					time.Sleep(rand.N(300 * time.Millisecond))
					consumer.Close()
				}
			})
		}
		running.Wait()
	}()
	for i := 0; ; i++ {
		select {
		case <-stopped:
		case <-time.After(100 * time.Millisecond):
			n := all[i%len(all)]
			if err := n.Kill(); err != nil {
				t.Fatal(err)
			}
			w.start(n)
			continue
		}
		break
	}
	eventually(t, func(context.Context) error {
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		if strings.Contains(string(stacks), "/lookupd/discovery.") {
			return fmt.Errorf("goroutines are left:\n%s", stacks)
		}
		return nil
	})
}

// TestWatch: lookupctl watch goes on at the next peer, without a gap.
func TestWatch(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	watch := w.NewProcess(supervisor.Spec{
		Name: "watch", Path: lookupctlPath(t), Log: w.dir + "/watch.log",
		Args: []string{"watch", "-a", strings.Join(c.HTTPAddresses(), ",")},
	})
	if err := watch.Start(); err != nil {
		t.Fatal(err)
	}
	created := 0
	create := func() {
		t.Helper()
		created++
		url := c.Peers[2].URL(fmt.Sprintf("/topic/create?topic=t%d.", created))
		mustPost(t, url)
	}
	count := func(topic int) int {
		t.Helper()
		text, err := os.ReadFile(watch.LogPath())
		if err != nil {
			t.Fatal(err)
		}
		return strings.Count(string(text), fmt.Sprintf("topic t%d. created  via c\n", topic))
	}
	first := 0
	eventually(t, func(context.Context) error { // it begins at some moment
		create()
		if first = created; count(first) == 0 {
			return errors.New("nothing is shown")
		}
		return nil
	})
	if err := c.Peers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		create()
	}
	eventually(t, func(context.Context) error {
		if text, err := os.ReadFile(watch.LogPath()); err != nil || !strings.Contains(string(text), "  peer a is down\n") {
			return fmt.Errorf("it does not say that a is down: %v", err)
		}
		for i := first; i <= created; i++ {
			if n := count(i); n != 1 {
				return fmt.Errorf("topic %d of %d to %d is shown %d times", i, first, created, n)
			}
		}
		return nil
	})

	late := w.NewProcess(supervisor.Spec{
		Name: "late", Path: lookupctlPath(t), Log: w.dir + "/late.log",
		Args: []string{"watch", "-a", strings.Join(c.HTTPAddresses(), ",")},
	})
	must(t, late.Start())
	eventually(t, func(context.Context) error {
		text, err := os.ReadFile(late.LogPath())
		if err == nil && !strings.Contains(string(text), "  peer a is down\n") {
			err = errors.New("it omits a peer that is down in its first status")
		}
		return err
	})
}
