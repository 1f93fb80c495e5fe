package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/localtoken"
)

// This file has what lets the operators of a peer's host reach that peer without any setting.

// identifyTimeout limits how long a frozen server on this host delays a command before its first request.
const identifyTimeout = time.Second

// ownHost is what a client knows about the peer on its host. The zero value knows nothing.
type ownHost struct {
	recorded   netip.AddrPort  // recorded is where that peer says that it listens.
	chosen     string          // chosen is set if the client uses that address, although the user has not named it.
	unverified *http.Transport // unverified accepts any certificate, and so must never carry the user's token.
}

// TrustOwnHost lets c use HTTPS without a CA, if an address is on loopback or is the recorded one, has no scheme, and
// gives this user a local token. Such a connection does not leave the host, so a certificate has nothing to prove. It
// carries only that token. recorded may be the zero value. Call this after setting c.Transport.
func (c *Client) TrustOwnHost(recorded netip.AddrPort) {
	unverified := c.Transport.Clone()
	unverified.Proxy, unverified.TLSClientConfig = nil, &tls.Config{InsecureSkipVerify: true}
	c.own = ownHost{recorded: recorded, unverified: unverified}
}

// AtRecordedAddress returns a copy of c that uses only the address given to TrustOwnHost. The peer's user can write any
// address into that record, so the user's token does not go there.
func (c Client) AtRecordedAddress() *Client {
	host := c.own.recorded.String()
	c.own.chosen = strings.ReplaceAll(host, "%", "%25") // The address becomes part of a URL, and may have a zone.
	c.Addresses = []string{c.own.chosen}
	// Go bypasses a proxy only for loopback addresses, but the peer may listen on another address of this host.
	if proxy := c.Transport.Proxy; proxy != nil {
		c.Transport = c.Transport.Clone()
		c.Transport.Proxy = func(request *http.Request) (*url.URL, error) {
			if request.URL.Host == host {
				return nil, nil
			}
			return proxy(request)
		}
	}
	return &c
}

// userToken returns the user's token if it may go to address.
func (c *Client) userToken(address string) string {
	if address == c.own.chosen {
		return ""
	}
	return c.Token
}

// isOwnPeer reports whether TrustOwnHost applies to a server. Other addresses of this host do not qualify, because the
// kernel may forward them, as keepalived and kube-proxy make it do.
func (o ownHost) isOwnPeer(ctx context.Context, server *url.URL) bool {
	peer, err := netip.ParseAddrPort(strings.Replace(server.Host, "localhost:", "127.0.0.1:", 1))
	staysOnHost := err == nil && (peer.Addr().IsLoopback() || peer == o.recorded)
	if o.unverified == nil || !staysOnHost {
		return false
	}
	_, err = localtoken.Fetch(ctx, peer)
	return err == nil
}

// Server is what Identify has found at an address.
type Server int

// These are the results of Identify.
const (
	MaybeLookupd Server = iota // MaybeLookupd includes a proxy, and a server that has not responded in time.
	OtherNSQ                   // OtherNSQ is an nsqlookupd or another NSQ program.
	NoServer
)

// Identify tells what listens at the address of c. It sends no token of the user's.
func (c Client) Identify(ctx context.Context) Server {
	c.Token, c.Stale, c.Timeout = "", false, min(c.Timeout, identifyTimeout)
	_, err := c.Do(ctx, http.MethodGet, api.PathLivez, nil)
	switch {
	case errors.Is(err, ErrNotLookupd):
		return OtherNSQ
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, errTCPPort):
		return NoServer
	}
	return MaybeLookupd
}
