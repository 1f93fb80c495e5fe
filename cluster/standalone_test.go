package cluster_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func standalone(cfg *cluster.Config) { cfg.Standalone = true }

func (p *testPeer) awaitRefusal() {
	p.t.Helper()
	testutil.Eventually(p.t, func() error {
		if waiting := p.status().Sentence; !strings.Contains(waiting, "accepts no others (give both peers") {
			return fmt.Errorf("%s says: %s", p.cfg.Name, waiting)
		}
		return nil
	})
}

func TestStandalonePeerRefusesJoiners(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		first := startPeer(t, nw, "first", standalone)
		first.waitReady()
		for _, change := range []func(*cluster.Config){
			func(*cluster.Config) {},
			func(cfg *cluster.Config) { cfg.Name = "first" },
			func(cfg *cluster.Config) { cfg.BootstrapExpect = 2 },
			func(cfg *cluster.Config) {
				cfg.GossipKeys = secretstest.Keys(secretstest.GossipKey())
			},
		} {
			joiner := startPeer(t, nw, "second", func(cfg *cluster.Config) {
				cfg.Join = []string{first.GossipAddr()}
				change(cfg)
			})
			joiner.awaitRefusal()
			if s := first.status(); len(s.Peers) != 1 || !strings.HasPrefix(s.Sentence, "Healthy") {
				t.Errorf("the standalone peer lists %d peers, and says: %s", len(s.Peers), s.Sentence)
			}
			joiner.stop()
		}
	})
}

func TestStandalonePeerRefusesCallsWithoutGossip(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		p := startPeer(t, nw, "first", standalone)
		p.waitReady()
		for name, caller := range map[string]transport.Config{
			"new peer":  {Node: "second-00000000", ClusterID: func() string { return "" }},
			"same ID":   {Node: p.ID(), Epoch: p.Epoch(), ClusterID: p.ClusterID},
			"nonmember": {Node: "second-00000000", ClusterID: p.ClusterID},
		} {
			caller.Stack, caller.Address, caller.Logger = nw.Host("second"), ":0", slog.New(slog.DiscardHandler)
			caller.Resolve = func(registry.NodeID) (string, bool) { return p.PeerAddr(), true }
			network := transport.New(caller)
			if err := network.Open(); err != nil {
				t.Fatal(err)
			}
			err := network.Call(asked(t), p.ID(), &peerpb.StatusRequest{}, &peerpb.StatusResponse{})
			if !transport.RefusedFor(err, transport.ErrClosed) {
				t.Errorf("%s: got %v, want a refusal", name, err)
			}
			if err := network.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestStandalonePeerKeepsItsMembersUntilTheyAreRemoved(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		first := startPeer(t, nw, "first", fixedPorts)
		first.waitReady()
		fatal := make(chan error, 16)
		second := startPeer(t, nw, "second", func(cfg *cluster.Config) {
			cfg.Join = []string{first.GossipAddr()}
			cfg.OnFatal = func(err error) { fatal <- err }
		})
		second.waitReady()

		first.stop()
		standalone(&first.cfg)
		first.start()
		second.propose(registry.CreateTopic{Topic: "orders"})
		if topics, _ := first.topics(); len(topics) != 1 {
			t.Fatalf("the first peer has the topics %v", topics)
		}

		if _, err := first.RemovePeer(asked(t), "second", cluster.RemoveHow{}); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, func() error {
			if len(fatal) == 0 {
				return errors.New("the removed peer still runs")
			}
			return nil
		})
		if err := <-fatal; !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("the removed peer stops with %v", err)
		}
		startPeer(t, nw, "third", func(cfg *cluster.Config) { cfg.Join = []string{first.GossipAddr()} }).awaitRefusal()
	})
}
