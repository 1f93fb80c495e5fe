package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
)

const sharedAddressText = "is used by two nsqds"

// Any client of the V1 port can announce the address of a connected nsqd. This one comes and goes, and unregisters what
// that nsqd has.
func TestNobodyDisplacesALiveNSQD(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		n, stranger, topics := c.newNSQD("nsqd"), c.Host("stranger"), []string{"a", "b", "c#ephemeral"}
		for _, topic := range topics {
			n.Create(topic, "ch")
		}
		n.Start()
		var stops []func(int)
		for _, topic := range topics {
			awaitProducers(c.peers, topic, n.ID())
			stops = append(stops, c.watchLookups(c.peers, 170*time.Millisecond, topic, n.ID()))
		}
		for started := time.Now(); time.Since(started) < 5*time.Second; time.Sleep(200 * time.Millisecond) {
			for _, p := range c.peers {
				r := c.dialRaw(stranger, p)
				if r.conn.Identify("nsqd", "stranger", "0.0.1", n.Info.TCPPort, 1) == nil {
					_, _ = r.conn.Call("REGISTER strange\n") // Any response will do.
					for _, topic := range topics {
						_, _ = r.conn.Call("UNREGISTER " + topic + " ch\n")
						_, _ = r.conn.Call("UNREGISTER " + topic + "\n")
					}
				}
				r.close()
			}
		}
		for _, p := range c.peers {
			p.awaitCheckText(sharedAddressText,
				fmt.Sprintf("stranger (%s)", stranger.IP()), fmt.Sprintf("(%s)", n.Host.IP()))
		}
		time.Sleep(time.Second)
		for _, stop := range stops {
			stop(25)
		}
		wantNodes(c.peers, map[registry.ProducerID][]string{n.ID(): topics})
		for _, p := range c.peers {
			if port := p.nodes()[0].HTTPPort; port != n.Info.HTTPPort {
				t.Errorf("%s sends nsqadmin to the port %d", p.name, port)
			}
		}
	})
}

// Two nsqds announce one address by mistake. Lookups return it for the topics of both.
func TestTwoNSQDsOfOneAddressCoexist(t *testing.T) {
	runCluster(t, 3, func(_ *testing.T, c *testCluster) {
		one, two := c.startNSQD("one"), c.newNSQD("two")
		stopOne := c.watchLookups(c.peers, 400*time.Millisecond, testTopic, one.ID())
		two.Info.BroadcastAddress = one.Info.BroadcastAddress
		two.Start()
		two.Publish("other")
		awaitProducers(c.peers, "other", one.ID())
		stopTwo := c.watchLookups(c.peers, 400*time.Millisecond, "other", one.ID())
		time.Sleep(20 * time.Second) // Both send a PING.
		for _, p := range c.peers {
			p.awaitCheckText(sharedAddressText)
		}
		stopTwo(40)
		two.Stop()
		time.Sleep(2 * time.Second)
		stopOne(40)
	})
}
