package main

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"github.com/lookupd/lookupd/internal/localtoken"
	"github.com/lookupd/lookupd/internal/secrets"
)

// newLocalTokens generates one token for root and one for the user of this process, so that the history can tell who
// has made a change. It returns them by user name, and as the grant that hands them out.
func newLocalTokens(usesHTTPS bool) (map[string]secrets.Token, localtoken.Grant) {
	own := strconv.Itoa(os.Geteuid())
	if account, err := user.LookupId(own); err == nil { // The user of a container often has no name.
		own = account.Username
	}
	tokens := map[string]secrets.Token{"root": secrets.NewToken(rand.Text()), own: secrets.NewToken(rand.Text())}
	return tokens, localtoken.Grant{Token: tokens[own].Secret, RootToken: tokens["root"].Secret, HTTPS: usesHTTPS}
}

// serveLocalToken gives lookupctl on this host admin access at each HTTP address. A peer that cannot do so still
// serves, because its clients and the quorum need it more.
func (d *daemon) serveLocalToken(grant localtoken.Grant) {
	for _, address := range d.http.Addrs() {
		withdraw, err := d.env.offerToken(address.(*net.TCPAddr).AddrPort(), grant)
		if err != nil {
			next := "allow lookupd Unix sockets, as with AF_UNIX in systemd's RestrictAddressFamilies"
			if errors.Is(err, syscall.EADDRINUSE) {
				next = "stop the program that has the socket"
			}
			d.log.Error("cannot offer the local token, so lookupctl on this host needs an admin token: "+
				next+", and restart lookupd", "err", err)
			d.localTokenError.Store(new(err.Error()))
			continue
		}
		d.withdrawTokens = append(d.withdrawTokens, withdraw)
		d.ports.add(func(context.Context) error {
			withdraw()
			return nil
		})
	}
}
