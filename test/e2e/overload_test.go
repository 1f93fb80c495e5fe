package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// sendWithoutReading sends a request on so many connections, and reads none of the responses.
func sendWithoutReading(t *testing.T, p *supervisor.Peer, path string, n int) {
	t.Helper()
	for range n {
		conn, err := net.Dial("tcp", p.HTTPAddress())
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: lookupd\r\n\r\n")
		must(t, err)
	}
}

func awaitRefusedConsumers(t *testing.T, p *supervisor.Peer, reason string) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		_, metrics, err := loadOf(ctx, p)
		if err == nil && metrics[fmt.Sprintf(`lookupd_refused_total{listener="http",reason=%q}`, reason)] == 0 {
			return errors.New("no consumer has been refused")
		}
		return err
	})
}

// On loopback, nsqd and the consumers share one address, as they do behind NAT.
func TestConsumersCannotCrowdOutNSQD(t *testing.T) {
	t.Parallel()
	const limit = 20
	w := newWorld(t)
	p := w.cluster(1, fmt.Sprint("-max-connections-per-address=", limit)).Peers[0]
	for _, channel := range []string{"billing", "archive"} {
		mustPost(t, p.URL("/channel/create?topic=orders&channel="+channel))
	}
	n := w.nsqd("n", p.TCPAddress())
	n.publish(t, "greeting", "nsqd knows the peer once this topic is listed")
	eventually(t, func(ctx context.Context) error { return says(ctx, p, "/topics", 200, "greeting") })
	sendWithoutReading(t, p, "/v1/watch?topic=other", 3*limit)
	awaitRefusedConsumers(t, p, "connections")

	n.publish(t, "orders", "first")
	for _, channel := range []string{"billing", "archive"} {
		consumer := newConsumer(t, lab.ConsumerConfig{Topic: "orders", Channel: channel})
		must(t, consumer.ConnectToNSQD(n.id()))
		awaitMessages(t, consumer, "first")
	}
}

func TestConsumersLeaveMemoryForNSQDs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	p := w.clusterWith(lab.ClusterConfig{Peers: 1, Configure: func(p *supervisor.PeerConfig) error {
		p.Env = []string{"GOMEMLIMIT=64MiB"}
		p.Args = append(p.Args, "-max-connections-per-address=10000")
		return nil
	}}).Peers[0]
	sendWithoutReading(t, p, "/v1/watch?topic=other", 3000) // They would take about 100 MB.
	awaitRefusedConsumers(t, p, "memory")

	fakeNSQD(t, p.TCPAddress(), "late").mustCall(t, "REGISTER orders billing\n")
	must(t, says(within(t, patience), p, "/lookup?topic=orders", 200, "late"))
}

func TestSmallMemoryLimitHoldsLongPolls(t *testing.T) {
	t.Parallel()
	const polls = 500
	p := newWorld(t).clusterWith(lab.ClusterConfig{Peers: 1, Configure: func(p *supervisor.PeerConfig) error {
		p.Env = []string{"GOMEMLIMIT=48MiB"}
		return nil
	}}).Peers[0]
	sendWithoutReading(t, p, "/lookup?topic=other&wait=1m&index=1", polls)
	eventually(t, func(context.Context) error {
		if held := metric(t, p, `lookupd_waiting_requests{kind="wait"}`); held != polls {
			return fmt.Errorf("%v long polls are held", held)
		}
		return nil
	})
}

// go-nsq polls too seldom to help, so the consumers without a watch depend on the package's own lookups.
func TestMoreConsumersThanWatchesBehindOneAddress(t *testing.T) {
	t.Parallel()
	const limit, consumers = 16, 24
	w := newWorld(t)
	c := w.cluster(1, fmt.Sprint("-max-connections-per-address=", limit))
	var inboxes []*lab.Consumer
	for i := range consumers {
		inbox := newConsumer(t, lab.ConsumerConfig{
			Topic: "orders", Channel: fmt.Sprint(i), PollInterval: 5 * time.Minute,
		})
		must(t, discovery.Connect(inbox.Consumer, "orders", c.HTTPAddresses()...))
		inboxes = append(inboxes, inbox)
	}
	n := w.listedNSQD(c, "n")
	wantDelivery := func(body string) {
		mustPost(t, n.URL()+"/topic/create?topic=orders")
		for i := range consumers {
			mustPost(t, fmt.Sprint(n.URL(), "/channel/create?topic=orders&channel=", i))
		}
		must(t, n.Publish(within(t, patience), "orders", body))
		for _, inbox := range inboxes {
			awaitMessages(t, inbox, body)
		}
	}
	wantDelivery("first")
	must(t, n.Kill())
	must(t, n.Start())
	eventually(t, func(ctx context.Context) error { _, err := n.Topics(ctx); return err })
	wantDelivery("after the restart")
}
