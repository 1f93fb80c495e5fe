package migrate

import (
	"context"
	"net"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
)

// AsAdmin runs idempotent requests that need admin access. A plan lists all peers, but without a token only the peer on
// this host grants that access, and only to a loopback address. The others would log each attempt as refused. So
// AsAdmin first connects from loopback, which can reach no other host, and uses the ordinary client if that fails.
//
// Other requests must not come from loopback, because a peer translates the addresses of nsqds by the source address.
func (m *Migration) AsAdmin(send func(*client.Client) error) error {
	if m.Lookupd.Token != "" {
		return send(m.Lookupd)
	}
	local := *m.Lookupd
	local.Transport = local.Transport.Clone()
	local.Transport.Proxy, local.Transport.DialContext = nil, dialFromLoopback
	defer local.Transport.CloseIdleConnections()
	if send(&local) == nil {
		return nil
	}
	return send(m.Lookupd)
}

func dialFromLoopback(ctx context.Context, network, address string) (conn net.Conn, err error) {
	for _, loopback := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback} {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: loopback}, Timeout: time.Second}
		if conn, err = dialer.DialContext(ctx, network, address); err == nil {
			break
		}
	}
	return conn, err
}
