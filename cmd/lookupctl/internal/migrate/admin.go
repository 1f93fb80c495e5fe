package migrate

import (
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
)

// AsAdmin runs idempotent requests that need admin access. A plan lists all peers, but without a token only the peer on
// this host grants that access. The others would log each attempt as refused. So AsAdmin first connects from loopback,
// which can reach no other host, and uses the ordinary client if that fails.
//
// Other requests must not come from loopback, because a peer translates the addresses of nsqds by the source address.
func (m *Migration) AsAdmin(send func(*client.Client) error) error {
	if m.Lookupd.Token != "" {
		return send(m.Lookupd)
	}
	local := *m.Lookupd
	local.Transport = client.FromLoopback(local.Transport)
	local.Transport.DisableKeepAlives = false // An import sends many requests.
	defer local.Transport.CloseIdleConnections()
	if send(&local) == nil {
		return nil
	}
	return send(m.Lookupd)
}
