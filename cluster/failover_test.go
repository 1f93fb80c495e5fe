package cluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// firewall is a proxy in front of a peer port. It drops what chosen peers send to that port, and
// leaves the connections in the opposite direction alone.
type firewall struct {
	target  string
	blocked atomic.Pointer[[]*testPeer]
	delay   atomic.Int64 // The nanoseconds by which responses are late.
}

// startFirewalledCluster starts a cluster with a firewall for each peer, by name.
func startFirewalledCluster(t *testing.T, nw *memnet.Network, size int, change ...func(*testPeer)) ([]*testPeer, map[string]*firewall) {
	t.Helper()
	firewalls := map[string]*firewall{}
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	peers := startPeers(t, nw, size, func(p *testPeer) {
		for _, f := range change {
			f(p)
		}
		ports, err := testutil.FreePorts(1)
		if err != nil {
			t.Fatal(err)
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		f := &firewall{target: fmt.Sprintf("127.0.0.1:%d", ports[0])}
		f.block()
		firewalls[p.cfg.Name], p.cfg.PeerAddress, p.cfg.PeerAdvertise = f, f.target, listener.Addr().String()
		wg.Go(func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				wg.Go(func() { f.forward(conn) })
			}
		})
	})
	return peers, firewalls
}

// block replaces the set of peers that cannot use the port.
func (f *firewall) block(peers ...*testPeer) { f.blocked.Store(&peers) }

func (f *firewall) forward(in net.Conn) {
	defer in.Close()
	var frame bytes.Buffer
	const header = 6 // The handshake's magic number and length.
	if _, err := io.CopyN(&frame, in, header); err != nil {
		return
	}
	_, err := io.CopyN(&frame, in, int64(binary.BigEndian.Uint16(frame.Bytes()[4:])))
	var hello peerpb.Hello
	if err != nil || proto.Unmarshal(frame.Bytes()[header:], &hello) != nil {
		return
	}
	out, err := net.Dial("tcp", f.target)
	if err != nil {
		return
	}
	var responses sync.WaitGroup
	defer responses.Wait()
	defer out.Close()
	responses.Go(func() {
		f.copyDelayed(in, out)
		_ = in.Close()
	})
	isSender := func(p *testPeer) bool { return string(p.ID()) == hello.From }
	source, buf, dropped := io.MultiReader(&frame, in), make([]byte, 32<<10), false
	for n, err := source.Read(buf); err == nil; n, err = source.Read(buf) {
		switch {
		case slices.ContainsFunc(*f.blocked.Load(), isSender):
			dropped = true
		case dropped:
			return // The stream has a gap.
		default:
			_, _ = out.Write(buf[:n]) // After an error, the copy above closes the connection.
		}
	}
}

// copyDelayed copies until from is closed. Its queue keeps the delays of consecutive chunks from adding up.
func (f *firewall) copyDelayed(to, from net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	queue := make(chan chunk, 256)
	go func() {
		defer close(queue)
		buf := make([]byte, 32<<10)
		for n, err := from.Read(buf); err == nil; n, err = from.Read(buf) {
			queue <- chunk{bytes.Clone(buf[:n]), time.Now().Add(time.Duration(f.delay.Load()))}
		}
	}()
	for c := range queue {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // After an error, forward closes both connections.
	}
}

// With Raft's own timeouts out of the way, only the failover can start an election. This also pins
// the library behaviour that it relies on: a local TimeoutNowRequest wins the votes of peers that
// still know a leader.
func TestFailoverNeedsNoRaftTimeout(t *testing.T) {
	t.Parallel()
	faults := map[string]func(leader *testPeer, followers []*testPeer, firewalls map[string]*firewall){
		"leader stops": func(leader *testPeer, _ []*testPeer, _ map[string]*firewall) { leader.stop() },
		"leader is silent": func(leader *testPeer, followers []*testPeer, firewalls map[string]*firewall) {
			firewalls[leader.cfg.Name].block(followers...)
			for _, follower := range followers {
				firewalls[follower.cfg.Name].block(leader)
			}
		},
		"leader only sends": func(leader *testPeer, followers []*testPeer, firewalls map[string]*firewall) {
			firewalls[leader.cfg.Name].block(followers...)
		},
	}
	for name, inject := range faults {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			peers, firewalls := startFirewalledCluster(t, nw, 3)
			leader, followers := leaderOf(t, peers)
			leader.propose(registry.CreateTopic{Topic: "before"})
			for _, follower := range followers {
				if err := follower.DisableRaftTimeouts(); err != nil {
					t.Fatal(err)
				}
			}
			inject(leader, followers, firewalls)

			followers[0].propose(registry.CreateTopic{Topic: "during"})
			leaderOf(t, followers)
			if topics, _ := followers[1].topics(); !slices.Equal(topics, []string{"before", "during"}) {
				t.Errorf("topics = %v", topics)
			}
		})
	}
}

func TestFollowerThatCannotDialLeaderIsUnavailableAndStartsNoElection(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers, firewalls := startFirewalledCluster(t, nw, 3)
		leader, followers := leaderOf(t, peers)
		cut, term := followers[0], leader.RaftInfo().Term
		firewalls[leader.cfg.Name].block(cut)

		// The context has no deadline, so the read returns only if it fails fast.
		testutil.Eventually(t, func() error {
			if cut.UnavailableFor() < cut.FailFastAfter() {
				return errors.New("the peer still waits for its leader")
			}
			return nil
		})
		if _, err := cut.Await(t.Context(), cluster.Linearizable); !errors.Is(err, cluster.ErrNoQuorum) {
			t.Errorf("Await() = %v, want ErrNoQuorum", err)
		}
		if err := cut.Serving(); !errors.Is(err, cluster.ErrNoQuorum) || !cut.HasLeader() {
			t.Errorf("Serving() = %v with leader %q, want ErrNoQuorum despite a leader", err, cut.Leader())
		}
		if now := leader.RaftInfo().Term; now != term {
			t.Errorf("the term went from %d to %d", term, now)
		}

		// The peer responds to the leader, but nothing may depend on it.
		_, err := leader.TransferLeadership(asked(t), cluster.TransferHow{To: cut.cfg.Name})
		if !errors.Is(err, cluster.ErrPeerDown) {
			t.Errorf("TransferLeadership() = %v, want ErrPeerDown", err)
		}
		_, err = leader.RemovePeer(asked(t), followers[1].cfg.Name, cluster.RemoveHow{})
		if !errors.Is(err, cluster.ErrWouldLoseQuorum) {
			t.Errorf("RemovePeer() = %v, want ErrWouldLoseQuorum", err)
		}

		firewalls[leader.cfg.Name].block()
		testutil.Eventually(t, cut.Serving)
	})
}

func TestOnlyVoterLeadsWithoutRaftTimeout(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		p := startPeer(t, nw, "solo", nil)
		if err := p.DisableRaftTimeouts(); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, p.Serving)
	})
}

// As in a second rolling restart, the successor still has pooled connections from its earlier term.
func TestTransferToAFormerLeaderAfterRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T, nw *memnet.Network) {
		peers, _ := startFirewalledCluster(t, nw, 3) // These peers keep their addresses.
		first, others := leaderOf(t, peers)
		first.waitFormat()
		transfer := func(to *testPeer) {
			t.Helper()
			got, err := to.TransferLeadership(asked(t), cluster.TransferHow{To: to.cfg.Name})
			if err != nil || got.New != to.cfg.Name {
				t.Fatalf("transfer to %s: %+v, %v", to.cfg.Name, got, err)
			}
		}
		for i, restarted := range others {
			transfer(others[1-i])
			restarted.stop()
			restarted.cfg.Join = []string{first.GossipAddr()}
			restarted.start()
			restarted.waitReady()
			// A peer can be ready while the leader's calls to it still back off from the dials that failed.
			testutil.Eventually(t, func() error {
				_, err := restarted.TransferLeadership(asked(t), cluster.TransferHow{To: restarted.cfg.Name, DryRun: true})
				return err
			})
		}
		for _, p := range peers {
			if err := p.DisableRaftTimeouts(); err != nil {
				t.Fatal(err)
			}
		}
		transfer(first)
	})
}
