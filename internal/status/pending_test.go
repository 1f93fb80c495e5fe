package status_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

func TestChannelIsCertainlyNotPendingOnlyIfEveryMemberSaysSo(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		voters, nonVoter := startCluster(t, network, 2), newPeer(t, network, "replica")
		nonVoter.cfg.NonVoter = true
		nonVoter.start()
		nonVoter.awaitServing()
		channel := registry.Name{Topic: "orders", Channel: "billing"}
		expect := func(when string, wantFound, wantCertain bool) (took time.Duration) {
			t.Helper()
			start := time.Now()
			found, certain := voters[0].FindPendingChannel(t.Context(), channel)
			if found != wantFound || certain != wantCertain {
				t.Errorf("%s: found is %v, and certain is %v", when, found, certain)
			}
			return time.Since(start)
		}
		expect("nowhere", false, true)
		voters[1].sessions.pending.Store(&registry.Name{Topic: "orders", Channel: "audit"})
		expect("another channel", false, true)
		for name, p := range map[string]*peer{"on this peer": voters[0], "on a non-voter": nonVoter} {
			p.sessions.pending.Store(&channel)
			expect(name, true, true)
			p.sessions.pending.Store(nil)
		}

		network.Cut(network.Host("replica"))
		expect("a member hangs", false, false)
		voters[1].sessions.pending.Store(&channel)
		if took := expect("on a voter, while a member hangs", true, true); took > 10*time.Millisecond {
			t.Errorf("the search went on for %v, although the channel was found", took)
		}
		voters[1].sessions.pending.Store(nil)
		network.Heal()

		nonVoter.stop()
		expect("a member is down", false, false)
		nonVoter.open()
		time.Sleep(5 * time.Second)
		if contact := voters[0].status().Peers[2]; contact.LastContactMS != 0 {
			t.Fatalf("the starting member does not respond: %+v", contact)
		}
		expect("a member is starting", false, false)
	})
}
