package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestStatusCountsTheNSQDsThatARestartedPeerLacks(t *testing.T) {
	t.Parallel()
	sources := map[string]string{
		"running": "192.0.2.1", "frozen": "192.0.2.2", "unheard": "192.0.2.3", "refused": "192.0.2.4",
		"elsewhere": "192.0.2.5",
	}
	peers := startCluster(t, 3, func(c *cluster.Config) {
		if c.Name == "p2" { // Like a peer of 0.5.4, p3 does not say which nsqds are silent.
			c.SilentNSQDs = func(time.Duration) []registry.ProducerID { return []registry.ProducerID{"frozen:4150"} }
		}
	})
	restarted, witness, unaware := peers[0], peers[1], peers[2]
	witness.waitFormat()
	var seq uint64
	connect := func(p *testPeer, hosts ...string) {
		for _, host := range hosts {
			seq++
			session := registry.SessionID{Node: p.ID(), Epoch: p.Epoch(), Seq: seq}
			nsqd := registry.ProducerInfo{BroadcastAddress: host, TCPPort: 4150, RemoteAddress: sources[host] + ":1"}
			p.propose(registry.OpenSession{Session: session, Producer: nsqd})
		}
	}
	expect := func(want api.AwaitedNSQDs) {
		t.Helper()
		testutil.Eventually(t, func() error {
			if got := unaware.status().Peers[0]; got.Awaited != want || got.Serving == nil || !*got.Serving {
				return fmt.Errorf("the peer awaits %+v, want %+v; error: %q", got.Awaited, want, got.Error)
			}
			return nil
		})
	}
	connect(witness, "running", "frozen", "refused", "elsewhere")
	connect(unaware, "unheard")
	connect(restarted, "running", "frozen", "unheard", "refused")
	expect(api.AwaitedNSQDs{})

	restarted.stop()
	restarted.cfg.Join, restarted.cfg.Clients = []string{witness.GossipAddr()}, clients.NewRecorder(time.Now)
	restarted.start()
	restarted.cfg.Clients.Refuse(api.ClientNSQD, "192.0.2.99", api.ReasonAddressRange) // A stranger counts for nothing.
	expect(api.AwaitedNSQDs{Running: 2, Unconfirmed: 2, First: "refused:4150"})
	restarted.cfg.Clients.Refuse(api.ClientNSQD, sources["refused"], api.ReasonAddressRange)
	expect(api.AwaitedNSQDs{Refused: 1, Running: 1, Unconfirmed: 2, First: "refused:4150"})
	connect(restarted, "running", "frozen", "unheard", "refused")
	expect(api.AwaitedNSQDs{})
}
