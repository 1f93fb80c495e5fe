package tcpproto_test

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/tcpproto"
)

// connectFrom opens a connection from a source address.
func connectFrom(t *testing.T, server peer, source string) net.Conn {
	t.Helper()
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	c, err := d.DialContext(t.Context(), "tcp", server.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestOneAddressDoesNotKeepOthersWaiting: neither connections that are refused
// nor those of one address use up what all may do in a second.
func TestOneAddressDoesNotKeepOthersWaiting(t *testing.T) {
	const attempts = 1200
	for name, test := range map[string]struct {
		close    bool // each connection at once
		refused  string
		admitted uint64
	}{
		"above its connections": {false, "connections", 2},
		"above its rate":        {true, "rate", 1000},
	} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				server := openOn(t, network, tcpproto.Config{MaxConnectionsPerAddress: 2})
				began := time.Now()
				for range attempts {
					if c := dial(t, server); test.close {
						_ = c.Close()
					}
					synctest.Wait()
				}
				good := dial(t, server.from(network.Host("other")))
				good.send("  V1PING\n")
				good.want("OK")
				wantElapsed(t, began, 0)
				if refused := server.Stats().Refused; refused[test.refused] != attempts-test.admitted {
					t.Errorf("got the refusals %v of %d attempts, want %d admitted", refused, attempts, test.admitted)
				}
			})
		})
	}
}

// The rate applies to each address, so more nsqds than its burst may connect together.
func TestManyConnectAtOnce(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		server := openOn(t, network, tcpproto.Config{Open: (&sessions{}).Open, MaxConnectionsPerAddress: 1})
		began, all := time.Now(), make([]*client, 1200)
		for i := range all {
			all[i] = dial(t, server.from(network.Host(fmt.Sprint("nsqd", i))))
			all[i].send("  V1" + identifyWith(nsqd))
		}
		for i, c := range all {
			if _, err := c.frame(); err != nil {
				t.Fatalf("nsqd %d: %v", i, err)
			}
		}
		if took := time.Since(began); took >= time.Second {
			t.Errorf("the last response took %v, and nsqd waits only for a second", took)
		}
	})
}

// TestSessionsOpenInTurn: who gives up before its turn gets no session.
func TestSessionsOpenInTurn(t *testing.T) {
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const atOnce = 500
		s, letGo := &sessions{}, make(chan struct{})
		var opened atomic.Int64
		s.refuse = func() error {
			opened.Add(1)
			<-letGo
			return nil
		}
		server := openOn(t, network, tcpproto.Config{Open: s.Open})
		start := func() *client {
			c := dial(t, server)
			c.send("  V1" + identifyWith(nsqd))
			synctest.Wait()
			return c
		}
		var patient []*client
		for range atOnce {
			patient = append(patient, start())
		}
		impatient := start()
		patient = append(patient, start())
		time.Sleep(time.Second)
		_ = impatient.Close()
		ping := dial(t, server) // It needs no session.
		ping.send("  V1PING\n")
		ping.want("OK")
		if n := opened.Load(); n != atOnce {
			t.Errorf("%d sessions are being opened, want %d", n, atOnce)
		}
		close(letGo)
		for _, c := range patient {
			if answer, err := c.frame(); err != nil || !strings.HasPrefix(answer, "{") {
				t.Errorf("%q %v", answer, err)
			}
		}
		synctest.Wait()
		if n := opened.Load(); n != int64(len(patient)) {
			t.Errorf("%d sessions were opened for %d clients that have waited", n, len(patient))
		}
	})
}

func TestOnlyAllowedNetworksConnect(t *testing.T) {
	allow := []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("127.3.0.0/16")}
	server := open(t, tcpproto.Config{Open: (&sessions{}).Open, Allow: allow})
	for source, allowed := range map[string]bool{"127.0.0.1": true, "127.0.0.2": false, "127.3.4.5": true} {
		c := connectFrom(t, server, source)
		_, _ = c.Write([]byte("  V1PING\n"))
		if err := c.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Read(make([]byte, 6)); (n == 6) != allowed {
			t.Errorf("%s: %d bytes, %v", source, n, err)
		}
	}
	if n := server.Stats().Refused["network"]; n != 1 {
		t.Errorf("%d refused", n)
	}
}

func TestRefusedClientIsDisconnected(t *testing.T) {
	t.Parallel()
	for reason, cfg := range map[string]tcpproto.Config{
		"network": {Allow: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}},
		"memory":  {Overloaded: func() bool { return true }},
	} {
		server := open(t, cfg)
		dial(t, server).wantEnd()
		if refused := server.Stats().Refused; refused[reason] != 1 {
			t.Errorf("got the refusals %v, want one for %q", refused, reason)
		}
	}
}
