package main

import (
	"context"
	"net"

	"github.com/lookupd/lookupd/internal/localtoken"
)

// serveLocalToken gives lookupctl on this host admin access at each HTTP address. A peer that cannot do so still
// serves, because its clients and the quorum need it more.
func (d *daemon) serveLocalToken(grant localtoken.Grant) {
	for _, address := range d.http.Addrs() {
		withdraw, err := d.env.offerToken(address.(*net.TCPAddr).AddrPort(), grant)
		if err != nil {
			d.log.Error("cannot offer the local token, so lookupctl on this host needs an admin token: "+
				"stop the program that has the socket, and restart lookupd", "err", err)
			continue
		}
		d.withdrawTokens = append(d.withdrawTokens, withdraw)
		d.ports.add(func(context.Context) error {
			withdraw()
			return nil
		})
	}
}
