package e2e_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// maxLookupWait is how long a lookup must have waited before the manual allows it to contradict an nsqd's command.
const maxLookupWait = 500 * time.Millisecond

// A program creates its topics one after the other, and starts the consumer of each without a pause. A consumer that
// misses the nsqd in its first lookup does not poll again during the test.
func TestConsumerFindsTheTopicThatItsProgramHasJustCreated(t *testing.T) {
	t.Parallel()
	const topics = 24 // A peer paces the batches of all but the first few.
	for _, peers := range []int{1, 3} {
		t.Run(fmt.Sprint(peers, " peers"), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			c := w.cluster(peers, stableLeader)
			proxies, awaitRegister := reportingProxies(t, c, topics)
			n := w.nsqd("nsqd", proxies...)
			eventually(t, func(ctx context.Context) error { return sessionsOnAll(ctx, c.Peers[0], peers) })

			var consumers []*lab.Consumer
			for i := range topics {
				topic, lookupds := fmt.Sprint("topic", i), c.HTTPAddresses()
				consumer, first := newInbox(t, topic), i%peers
				n.publish(t, topic, "first")
				awaitRegister()
				began := time.Now()
				// go-nsq sends its first lookup as soon as it has one address, and connects before it returns.
				must(t, consumer.ConnectToNSQLookupds(slices.Concat(lookupds[first:], lookupds[:first])))
				switch took := time.Since(began); {
				case consumer.Stats().Connections > 0:
					consumers = append(consumers, consumer)
					awaitRegister() // The consumer has created its channel.
				case took < maxLookupWait:
					t.Fatalf("the consumer of %s has missed the nsqd after %v", topic, took)
				}
			}
			if len(consumers) < topics/2 {
				t.Errorf("only %d of %d consumers have found the nsqd", len(consumers), topics)
			}
			for _, consumer := range consumers {
				awaitMessages(t, consumer, "first")
			}
		})
	}
}

// reportingProxies returns an address for each peer, and a function that waits until nsqd's next REGISTER or UNREGISTER
// has reached them all. nsqd responds to a program while that command is on the way, and even nsqlookupd can lose that
// race. nsqd may send two commands for each topic without a call of the function.
func reportingProxies(t *testing.T, c *supervisor.Cluster, topics int) (addresses []string, awaitCommand func()) {
	t.Helper()
	accepted := make(chan struct{}, 2*topics*len(c.Peers))
	for _, address := range c.TCPAddresses() {
		addresses = append(addresses, lab.NewV1Proxy(t, address, func(response string) string {
			if response == "ACCEPTED" {
				accepted <- struct{}{}
			}
			return response
		}).Address)
	}
	return addresses, func() {
		for range c.Peers {
			testutil.Receive(t, accepted, "a command to reach each peer")
		}
	}
}
