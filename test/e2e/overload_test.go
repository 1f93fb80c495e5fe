package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// openIdleWatches requests so many watches, and reads none of the responses.
func openIdleWatches(t *testing.T, p *supervisor.Peer, n int) {
	t.Helper()
	for range n {
		conn, err := net.Dial("tcp", p.HTTPAddress())
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = io.WriteString(conn, "GET /v1/watch?topic=other HTTP/1.1\r\nHost: lookupd\r\n\r\n")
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
	openIdleWatches(t, p, 3*limit)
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
	openIdleWatches(t, p, 3000) // They would take about 100 MB.
	awaitRefusedConsumers(t, p, "memory")

	fakeNSQD(t, p.TCPAddress(), "late").mustCall(t, "REGISTER orders billing\n")
}
