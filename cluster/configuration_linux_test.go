package cluster_test

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/memnet"
)

// blackHole takes the place of a peer's port: who connects there gets no answer, as where
// the network is broken.
func blackHole(t *testing.T, address string) {
	t.Helper()
	at := netip.MustParseAddrPort(address)
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err == nil {
		t.Cleanup(func() { _ = syscall.Close(fd) })
		err = errors.Join(syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1),
			syscall.Bind(fd, &syscall.SockaddrInet4{Port: int(at.Port()), Addr: at.Addr().As4()}), syscall.Listen(fd, 0))
	}
	if err != nil {
		t.Fatal(err)
	}
	for range 10 { // nobody accepts, and Linux drops what does not fit into the queue
		c, err := net.DialTimeout("tcp", address, 200*time.Millisecond)
		if err != nil {
			return
		}
		t.Cleanup(func() { c.Close() })
	}
	t.Fatalf("%s still answers", address)
}

// A peer that cannot be reached may be running. One that comes under its name takes its
// place when nobody has heard it for long, or once it is removed.
func TestReplaceAPeerThatCannotBeReached(t *testing.T) {
	t.Parallel()
	for name, within := range map[string]time.Duration{"removed": time.Hour, "silent for long": 10 * time.Second} {
		runInBubble(t, name, func(t *testing.T, nw *memnet.Network) {
			peers := startCluster(t, nw, 3, func(c *cluster.Config) { c.InactiveTimeout = within })
			leader, followers := leaderOf(t, peers)
			old := followers[0]
			began := time.Now()
			old.stop()
			blackHole(t, old.PeerAddr())
			next := startPeer(t, nw, old.cfg.Name, func(c *cluster.Config) {
				c.InactiveTimeout, c.Join = within, []string{leader.GossipAddr()}
			})
			next.waitsFor("lookupctl peer remove " + string(old.ID()))
			if within == time.Hour {
				if _, err := leader.RemovePeer(asked(t), string(old.ID()), cluster.RemoveHow{}); err != nil {
					t.Fatal(err)
				}
			}
			next.waitReady()
			if took := time.Since(began); within < time.Hour && took < within/2 { // it was heard shortly before
				t.Errorf("replaced after %s", took)
			}
			for _, p := range leader.status().Peers {
				if p.ID == old.ID() {
					t.Errorf("%+v", p)
				}
			}
		})
	}
}
