package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// Each subtest has one address, and goes through the ways to reuse it in a seeded order. After each
// step, messages arrive at an nsqd that lookups omit and that no consumer is connected to.
func TestDrainsHideNoMessages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c, seed := w.cluster(1), testutil.Seed(t, *seedFlag)
	for i := range 2 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			testDrainsOfOneAddress(t, c, fmt.Sprint("orders", i), rand.New(rand.NewPCG(seed, uint64(i))))
		})
	}
}

func testDrainsOfOneAddress(t *testing.T, c *supervisor.Cluster, topic string, random *rand.Rand) {
	w := newWorld(t)
	n := w.nsqd("first", c.TCPAddresses()...)
	stop := func() {
		if err := n.Stop(patience); err != nil {
			t.Fatal(err)
		}
	}
	steps := []func(){
		func() {}, // The nsqd keeps running.
		func() { stop(); w.start(n) },
		func() { // Another nsqd with an empty disk takes over the address.
			stop()
			config := supervisor.NSQDConfig{Name: "second", Ports: n.ports, Host: n.host, Lookupds: c.TCPAddresses()}
			n = w.startNSQD(config)
		},
	}
	random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	drain := "lookupctl -a " + strings.Join(c.HTTPAddresses(), ",") + " nsqd drain --wait " + n.id()
	for round, step := range append([]func(){func() {}}, steps...) {
		step()
		sent := publishByTCPAndHTTP(t, n, topic, fmt.Sprint("round", round), random)
		waitSession(t, c.Peers[0], n.id(), "open", c.Peers[0])

		// The drain begins while the messages wait, so an early "You can stop it" would find them.
		drained := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
			defer cancel()
			var stats nsqstats.Stats
			out, err := w.shell(ctx, drain)
			if err == nil {
				var body string
				_, body, err = try(ctx, http.MethodGet, n.url("/stats?format=json"), "", "")
				err = errors.Join(err, json.Unmarshal([]byte(body), &stats))
			}
			if err == nil && (!strings.Contains(out, "You can stop it") || stats.Unread() > 0) {
				err = fmt.Errorf("%d messages are unread after: %s", stats.Unread(), out)
			}
			drained <- err
		}()
		in := newInbox(t, topic)
		if err := discovery.Connect(in.Consumer, topic, c.HTTPAddresses()...); err != nil {
			t.Fatal(err)
		}
		awaitMessages(t, in, sent...)
		if err := <-drained; err != nil {
			t.Fatal(err)
		}
		in.Stop()
		<-in.StopChan
		showEverywhere(t, c.Peers, topic)
	}
}

func publishByTCPAndHTTP(t *testing.T, n *nsqd, topic, prefix string, random *rand.Rand) (sent []string) {
	t.Helper()
	producer, err := nsq.NewProducer(n.id(), lab.QuietConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Stop()
	for i := range 1 + random.IntN(20) {
		sent = append(sent, fmt.Sprintf("%s-%d", prefix, i))
		if random.IntN(2) == 0 {
			n.publish(t, topic, sent[i])
		} else if err := producer.Publish(topic, []byte(sent[i])); err != nil {
			t.Fatal(err)
		}
	}
	return sent
}
