package status_test

import (
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestStatusCountsTheNSQDsThatARestartedPeerLacks(t *testing.T) {
	t.Parallel()
	sources := map[string]string{
		"running": "192.0.2.1", "frozen": "192.0.2.2", "unheard": "192.0.2.3", "refused": "192.0.2.4",
		"elsewhere": "192.0.2.5",
	}
	connect := func(p *peer, hosts ...string) {
		for _, host := range hosts {
			p.connect(host, sources[host])
		}
	}
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		peers := startCluster(t, network, 3, func(p *peer) {
			p.sessions.silent = []registry.ProducerID{"frozen:4150"}
			if p.cfg.Name == "p3" { // It has too many silent nsqds to say which they are.
				p.sessions.silent = make([]registry.ProducerID, 1001)
			}
		})
		restarted, witness, unaware := peers[0], peers[1], peers[2]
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
		restarted.cfg.Join = []string{witness.node.GossipAddr()}
		restarted.start()
		restarted.clients.Refuse(api.ClientNSQD, "192.0.2.99", api.ReasonAddressRange) // A stranger does not count.
		expect(api.AwaitedNSQDs{Running: 2, Unconfirmed: 2, First: "refused:4150"})
		restarted.clients.Refuse(api.ClientNSQD, sources["refused"], api.ReasonAddressRange)
		expect(api.AwaitedNSQDs{Refused: 1, Running: 1, Unconfirmed: 2, First: "refused:4150"})
		connect(restarted, "running", "frozen", "unheard", "refused")
		expect(api.AwaitedNSQDs{})
	})
}
