package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// pollCounter receives the log of go-nsq and counts the polls of its consumers.
type pollCounter struct{ atomic.Int64 }

func (c *pollCounter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "querying nsqlookupd") {
		c.Add(1)
	}
	return len(line), nil
}

// silencePort accepts connections at the address of a stopped peer and never responds, like a host that is off.
func silencePort(t *testing.T, p *supervisor.Peer) {
	listener, err := net.Listen("tcp", p.TCPAddress())
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
}

// A peer that has gone keeps its nsqds in lookups for some seconds. One of them restarts with an empty disk meanwhile,
// and the consumers of one channel must not subscribe before the repair has created the other.
func TestRedialWaitsForTheRepair(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(*testing.T, *world, *supervisor.Cluster){
		"healthy peers": func(*testing.T, *world, *supervisor.Cluster) {},
		"a peer has stopped": func(t *testing.T, _ *world, c *supervisor.Cluster) {
			p := follower(t, c)
			stopPeer(t, p)
			silencePort(t, p)
		},
		"a peer has restarted": func(t *testing.T, _ *world, c *supervisor.Cluster) {
			p := follower(t, c)
			stopPeer(t, p)
			must(t, p.Start())
		},
		"the leader was killed": func(t *testing.T, _ *world, c *supervisor.Cluster) {
			p := leader(t, c)
			must(t, p.Kill())
			silencePort(t, p)
		},
	} {
		t.Run(name, func(t *testing.T) {
			concurrently(t, repairTrials(2, 20), 4, func(t *testing.T, trial int) {
				restartEmptyNSQD(t, disturb, time.Duration(trial%10)*150*time.Millisecond)
			})
		})
	}
}

func restartEmptyNSQD(t *testing.T, disturb func(*testing.T, *world, *supervisor.Cluster), downtime time.Duration) {
	const consumers = 4
	w := newWorld(t)
	c := w.cluster(3, repairFlag)
	n := w.listedNSQD(c, "nsqd")
	time.Sleep(time.Second) // Peers recognize a restart by nsqd's start time, which is in whole seconds.
	mustPost(t, n.URL()+"/topic/create?topic=orders")
	for _, channel := range []string{"archive", "billing"} {
		mustPost(t, n.URL()+"/channel/create?topic=orders&channel="+channel)
	}
	var polls pollCounter
	for range consumers {
		consumer := newConsumer(t, lab.ConsumerConfig{
			Topic: "orders", Channel: "billing", PollInterval: 5 * time.Minute,
			Configure: func(config *nsq.Config) {
				config.LookupdPollJitter = 1 // This delays the second poll most.
				config.Logger = slog.New(slog.NewTextHandler(&polls, nil))
			},
		})
		must(t, discovery.Connect(consumer.Consumer, "orders", c.HTTPAddresses()...))
	}
	// waitSubscribed returns the number of messages that each channel has got.
	waitSubscribed := func() (messages map[string]int) {
		eventually(t, func(ctx context.Context) error {
			topics, err := n.Topics(ctx)
			topic, subscribed := topics["orders"], 0
			messages = map[string]int{}
			for _, channel := range topic.Channels {
				subscribed += len(channel.Clients)
				messages[channel.Name] = int(channel.Messages)
			}
			if err == nil && (subscribed < consumers || topic.Paused || topic.Depth > 0) {
				err = fmt.Errorf("the topic is %+v", topic)
			}
			return err
		})
		return messages
	}
	waitSubscribed()
	testutil.Eventually(t, func() error { // The peers must know the channel whose consumers are away.
		_, body, err := supervisor.Get(t.Context(), c.Peers[0].URL("/channels?topic=orders&consistency=linearizable"))
		if err == nil && !strings.Contains(string(body), "archive") {
			err = fmt.Errorf("the channels are %s", body)
		}
		return err
	})

	disturb(t, w, c)
	pollsBefore := polls.Load()
	must(t, n.Kill())
	must(t, os.RemoveAll(n.Data))
	must(t, os.Mkdir(n.Data, 0o700))
	time.Sleep(downtime)
	started := time.Now()
	must(t, n.Start())
	publishBacklogTo(t, n, "orders")
	eventually(t, func(ctx context.Context) error {
		topics, err := n.Topics(ctx)
		if err == nil && len(topics["orders"].Channels) == 0 {
			err = errors.New("the topic has no channel")
		}
		return err
	})
	pollCameFirst := polls.Load() > pollsBefore
	waitSubscribed()
	t.Logf("%s: the consumers have returned after %v", t.Name(), time.Since(started).Round(time.Millisecond))

	mustPost(t, n.URL()+"/topic/pause?topic=orders") // This returns once nsqd has copied each message to all channels.
	mustPost(t, n.URL()+"/topic/unpause?topic=orders")
	switch got := waitSubscribed()["archive"]; {
	case got == backlogSize:
	case pollCameFirst:
		// go-nsq makes its second poll at a random time, which is the limit that docs/dev/limits.md states.
		t.Logf("a poll of go-nsq has come before the repair, and archive has %d of %d messages", got, backlogSize)
	default:
		t.Errorf("archive has %d of %d messages", got, backlogSize)
	}
}
