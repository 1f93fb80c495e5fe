package tcpproto_test

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/tcpproto"
)

// connectFrom opens a connection from a source address.
func connectFrom(t *testing.T, server *tcpproto.Server, source string) net.Conn {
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
	for name, test := range map[string]struct {
		connections int  // of one address
		close       bool // each connection at once
		refused     string
	}{
		"above its connections": {2, false, "connections"},
		"above its rate":        {8, true, "rate"},
	} {
		t.Run(name, func(t *testing.T) {
			server := open(t, tcpproto.Config{Open: (&sessions{}).Open, MaxConnectionsPerAddress: test.connections}, tcpproto.Limits{Accepts: 5, AcceptBurst: 20})
			const attempts = 200 // 40 s at the rate of all
			for range attempts {
				if c := connectFrom(t, server, "127.0.0.2"); test.close {
					_ = c.Close()
					// Else those that are still open are too many, some of the times.
					eventually(t, "the connection is gone", func() bool { return server.Stats().Connections == 0 })
				}
			}
			began := time.Now()
			good := dial(t, server)
			good.send("  V1PING\n")
			good.want("OK")
			if took := time.Since(began); took > 10*time.Second {
				t.Errorf("another address waited %v", took)
			}
			if n := server.Stats().Refused[test.refused]; n < attempts/2 {
				t.Errorf("%d refused: %v", n, server.Stats().Refused)
			}
		})
	}
}

// TestManyConnectAtOnce: each address may come once a second, and all of them together.
func TestManyConnectAtOnce(t *testing.T) {
	server := open(t, tcpproto.Config{Open: (&sessions{}).Open, MaxConnectionsPerAddress: 1}, tcpproto.Limits{Accepts: 1, AcceptBurst: 1})
	const nsqds = 500
	var all []net.Conn
	for i := range nsqds {
		c := connectFrom(t, server, fmt.Sprintf("127.0.%d.%d", 1+i/250, 1+i%250))
		if _, err := c.Write([]byte("  V1" + identifyWith(nsqd))); err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	deadline := time.Now().Add(30 * time.Second)
	for i, c := range all {
		if err := c.SetReadDeadline(deadline); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err != nil {
			t.Fatalf("nsqd %d: %v", i, err)
		}
	}
}

// TestSessionsOpenInTurn: who gives up before its turn gets no session.
func TestSessionsOpenInTurn(t *testing.T) {
	opened, letGo := make(chan string, 10), make(chan struct{})
	server := open(t, tcpproto.Config{Open: func(p registry.ProducerInfo, isNSQD bool) (tcpproto.Session, error) {
		opened <- p.RemoteAddress
		<-letGo
		return (&sessions{}).Open(p, isNSQD)
	}}, tcpproto.Limits{Opening: 1})
	start := func() *client {
		c := dial(t, server)
		c.send("  V1" + identifyWith(nsqd))
		return c
	}
	first := start()
	if got := <-opened; got != first.LocalAddr().String() {
		t.Fatal(got)
	}
	impatient := start()
	if err := impatient.Close(); err != nil {
		t.Fatal(err)
	}
	last := start()
	ping := dial(t, server) // needs no session
	ping.send("  V1PING\n")
	ping.want("OK")
	close(letGo)
	for _, c := range []*client{first, last} {
		if answer, err := c.frame(); err != nil || !strings.HasPrefix(answer, "{") {
			t.Errorf("%q %v", answer, err)
		}
	}
	if got := <-opened; got != last.LocalAddr().String() || len(opened) > 0 {
		t.Errorf("%s has a session, and %d more", got, len(opened))
	}
}

func TestOnlyAllowedNetworksConnect(t *testing.T) {
	server := open(t, tcpproto.Config{Open: (&sessions{}).Open, Allow: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32"), netip.MustParsePrefix("127.3.0.0/16")}}, tcpproto.Limits{})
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
		server := open(t, cfg, tcpproto.Limits{})
		dial(t, server).wantEnd()
		if refused := server.Stats().Refused; refused[reason] != 1 {
			t.Errorf("got the refusals %v, want one for %q", refused, reason)
		}
	}
}
