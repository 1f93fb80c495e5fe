package tcpproto

import (
	"log/slog"
	"net"
	"net/netip"
	"testing"

	"github.com/lookupd/lookupd/internal/rate"
)

// mappedConn is an IPv4 client as a dual-stack listener reports it.
type mappedConn struct{ net.Conn }

func (mappedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP("::ffff:192.0.2.1")} }

func TestAllowListMatchesIPv4MappedAddresses(t *testing.T) {
	t.Parallel()
	s := New(Config{
		Allow:          []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
		MaxConnections: 1, MaxConnectionsPerAddress: 1, Logger: slog.New(slog.DiscardHandler),
	})
	client, server := net.Pipe()
	_ = client.Close()
	s.admit(mappedConn{server}, rate.ForAddresses(1, 1))
	s.work.Wait()
	if refused := s.Stats().Refused; len(refused) > 0 {
		t.Errorf("got the refusals %v, want none", refused)
	}
}
