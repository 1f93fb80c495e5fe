package membership

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

// openGossip starts memberlist on loopback. It dials nobody until the test calls dialSeeds.
func openGossip(t *testing.T, self Member, join ...string) *Gossip {
	t.Helper()
	ports, err := testutil.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	self.Address = "127.0.0.1:4162"
	g, err := Open(Config{
		Address: net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0])), Join: join, Book: &AddressBook{},
		Self: func() Member { return self }, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = g.Close() })
	return g
}

// This pins that memberlist's Join returns the text of NotifyMerge's error, and adds nothing after it.
func TestJoinErrorNamesTheClusterOfTheSeed(t *testing.T) {
	t.Parallel()
	seed := openGossip(t, Member{ID: "a-00000001", ClusterID: "theirs"})
	fresh := openGossip(t, Member{ID: "b-00000002"}, seed.Addr())
	foreign := openGossip(t, Member{ID: "c-00000003", ClusterID: "ours"}, seed.Addr())
	testutil.Eventually(t, func() error {
		fresh.dialSeeds(t.Context())
		if _, found := fresh.Find("a-00000001"); !found {
			return fmt.Errorf("the new peer has not admitted the seed: %w", fresh.Plan().Waiting)
		}
		foreign.dialSeeds(t.Context())
		if seen := foreign.Foreign(); len(seen) != 1 || !seen[0].InJoin {
			return fmt.Errorf("the member of another cluster reports %+v", seen)
		}
		return nil
	})
}

// forward returns an address that relays TCP connections to target, as a Kubernetes Service does.
func forward(t *testing.T, target string) string {
	t.Helper()
	listener, err := net.Listen("tcp", testutil.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	var relays sync.WaitGroup
	t.Cleanup(func() { _ = listener.Close(); relays.Wait() })
	relays.Go(func() {
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			if out, err := net.Dial("tcp", target); err == nil {
				relays.Go(func() { _, _ = io.Copy(out, in); _ = out.Close() })
				_, _ = io.Copy(in, out)
			}
			_ = in.Close()
		}
	})
	return listener.Addr().String()
}

func TestSinglePeerRecognizesItselfBehindAService(t *testing.T) {
	t.Parallel()
	g := openGossip(t, Member{ID: "a-00000001", Expect: 1})
	other := openGossip(t, Member{ID: "b-00000002", Expect: 1})
	creates := func(join ...string) bool {
		g.cfg.Join = join
		g.dialSeeds(t.Context())
		return len(g.Plan().Create) > 0
	}
	service := forward(t, g.Addr())
	if !creates(g.Addr(), service) {
		t.Errorf("it waits although all of -join leads to itself: %v", g.Plan().Waiting)
	}
	if creates(service) {
		t.Error("it creates a cluster although the load balancer may have other backends")
	}
	if creates(g.Addr(), forward(t, other.Addr())) {
		t.Error("it creates a cluster although the Service leads to another peer")
	}
}

// The announcement of a new cluster travels by UDP, which a firewall or an address of the wrong family can drop.
func TestNewPeerLearnsOfANewClusterWithoutUDP(t *testing.T) {
	t.Parallel()
	var cluster atomic.Value
	cluster.Store("")
	openWithoutUDP := func(self func() Member, join ...string) *Gossip {
		address := testutil.FreeAddress(t)
		g, err := Open(Config{
			Address: address, Advertise: forward(t, address), Join: join, Book: &AddressBook{},
			Self: self, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = g.Close() })
		return g
	}
	founder := openWithoutUDP(func() Member {
		return Member{ID: "a-00000001", Address: "127.0.0.1:4162", ClusterID: cluster.Load().(string)}
	})
	other := openWithoutUDP(func() Member {
		return Member{ID: "b-00000002", Address: "127.0.0.1:4162"}
	}, founder.Addr())
	other.dialSeeds(t.Context())
	if _, found := other.Find("a-00000001"); !found {
		t.Fatal("the new peers have not met")
	}

	cluster.Store("founded")
	founder.Announce()
	other.dialSeeds(t.Context())
	other.dialSeeds(t.Context()) // The first exchange shows the cluster, and the second admits it.
	if m, _ := other.Find("a-00000001"); m.ClusterID != "founded" {
		t.Errorf("the other peer knows the founder as %+v", m)
	}
}

func TestDisconnectClosesThePortAfterGossipHasRestarted(t *testing.T) {
	t.Parallel()
	g := openGossip(t, Member{ID: "a-00000001"})
	// search does this when the peer's address changes.
	if err := errors.Join(g.Close(), g.listen(t.Context()), g.Disconnect()); err != nil {
		t.Fatal(err)
	}
	if conn, err := net.Dial("tcp", g.Addr()); err == nil {
		_ = conn.Close()
		t.Error("the gossip port is still open")
	}
}

// Hosts from one machine image have the same peer ID, so each takes the others for itself.
func TestNewPeerNamesACopyOfItsDataDirectory(t *testing.T) {
	t.Parallel()
	image := Member{ID: "a-00000001", Expect: 3}
	g := openGossip(t, image, openGossip(t, image).Addr())
	testutil.Eventually(t, func() error {
		g.dialSeeds(t.Context())
		if waiting := g.Plan().Waiting; !strings.Contains(fmt.Sprint(waiting), "a copy of its data directory") {
			return fmt.Errorf("the status does not name the copy: %w", waiting)
		}
		return nil
	})
}
