package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"net/url"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/localtoken"
)

// authorizer is the http.RoundTripper that adds a token to the requests for one address. It prefers the local token of
// the peer that a request reaches, because the user's may allow less. It serves one request at a time.
type authorizer struct {
	transport      *http.Transport
	origin         *url.URL // Tokens are meant only for this address, and do not follow a redirect elsewhere.
	token          string   // token is the user's.
	hasHTTPS       bool     // hasHTTPS keeps the user's token out of plain text.
	skipLocalToken bool

	sentLocalToken bool // sentLocalToken describes the latest request.
}

func (a *authorizer) RoundTrip(request *http.Request) (*http.Response, error) {
	if !a.isOrigin(request.URL) {
		return a.transport.RoundTrip(request)
	}
	header, prefix := "Authorization", "Bearer "
	if request.Header.Get(header) != "" { // The address has a user and password for a gateway.
		header, prefix = api.HeaderToken, ""
	}
	ctx, encrypted := request.Context(), request.URL.Scheme == "https"
	// Only the connection tells which peer a name has led to. The transport writes the headers after this hook.
	var authorized *http.Request
	trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		authorized.Header.Del(header) // The transport may have tried another connection before.
		token, isLocal := a.tokenFor(ctx, info.Conn, encrypted)
		if token != "" {
			authorized.Header.Set(header, prefix+token)
		}
		a.sentLocalToken = isLocal
	}}
	authorized = request.Clone(httptrace.WithClientTrace(ctx, trace))
	return a.transport.RoundTrip(authorized)
}

// isOrigin reports whether a URL is on the server that the user has named, or on that host's HTTPS server.
func (a *authorizer) isOrigin(u *url.URL) bool {
	if a.origin.Scheme == "http" && u.Scheme == "https" {
		return u.Hostname() == a.origin.Hostname()
	}
	return u.Scheme == a.origin.Scheme && u.Host == a.origin.Host
}

// tokenFor returns the token that may be sent on conn, or "".
func (a *authorizer) tokenFor(ctx context.Context, conn net.Conn, encrypted bool) (token string, isLocal bool) {
	token, hasHTTPS := a.token, a.hasHTTPS
	if !a.skipLocalToken {
		if local, err := localtoken.Fetch(ctx, conn.RemoteAddr().(*net.TCPAddr).AddrPort()); err == nil {
			token, hasHTTPS, isLocal = local.Token, local.HTTPS, true
		}
	}
	if hasHTTPS && !encrypted {
		return "", false
	}
	return token, isLocal
}

// detectHTTPS sets a.hasHTTPS. If the user's token would go out in plain text, it asks without the token whether the
// server at address has HTTPS. It asks each time, because a peer may have restarted.
//
// If the server is too busy to tell, detectHTTPS returns its response.
func (c *Client) detectHTTPS(ctx context.Context, a *authorizer, address string) (unavailable *http.Response, _ error) {
	if a.token == "" || a.origin.Scheme == "https" {
		return nil, nil
	}
	probe, err := c.newRequest(ctx, http.MethodGet, address, api.PathInfo, nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{
		Transport:     a.transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	response, err := client.Do(probe)
	if err != nil {
		return nil, err
	}
	body := buffer(response)
	if response.StatusCode == http.StatusTooManyRequests || response.StatusCode >= http.StatusInternalServerError {
		return response, nil
	}
	redirect, err := response.Location()
	redirectsToHTTPS := err == nil && redirect.Scheme == "https"
	a.hasHTTPS = requiresTLS(body) || redirectsToHTTPS
	return nil, nil
}

// requiresTLS reports whether the body of a response refuses plain HTTP.
func requiresTLS(body []byte) bool { return bytes.Contains(body, []byte(api.CodeTLSRequired)) }

// LocalToken returns the local token of the first peer that runs on this host, and that peer's address.
func (c *Client) LocalToken(ctx context.Context) (token, peer string, _ error) {
	var errs []error
	for _, address := range c.Addresses {
		request, err := c.newRequest(ctx, http.MethodGet, address, "", nil)
		if err != nil {
			return "", "", err
		}
		grant, err := fetchLocalToken(ctx, request.URL, pin{}, c.Timeout)
		if err == nil {
			return grant.Token, request.URL.Host, nil
		}
		errs = append(errs, fmt.Errorf("%s %w", request.URL.Host, err))
	}
	return "", "", errors.Join(errs...)
}

// givesLocalToken reports whether a peer runs on this host, and gives this user its token.
func givesLocalToken(ctx context.Context, peer *url.URL, p pin, timeout time.Duration) bool {
	_, err := fetchLocalToken(ctx, peer, p, timeout)
	return err == nil
}

func fetchLocalToken(ctx context.Context, peer *url.URL, p pin, timeout time.Duration) (localtoken.Grant, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	port, err := net.DefaultResolver.LookupPort(ctx, "tcp", cmp.Or(peer.Port(), peer.Scheme))
	if err != nil {
		return localtoken.Grant{}, fmt.Errorf("has an invalid port: %w", err)
	}
	ips := []netip.Addr{p.ip, cmp.Or(p.fallback, p.ip)}
	if !p.isSet() {
		ips, err = net.DefaultResolver.LookupNetIP(ctx, "ip", peer.Hostname())
	}
	if err != nil {
		return localtoken.Grant{}, fmt.Errorf("cannot be resolved: %w", err)
	}
	for _, ip := range ips {
		grant, err := localtoken.Fetch(ctx, netip.AddrPortFrom(ip, uint16(port)))
		if !errors.Is(err, localtoken.ErrNoPeer) {
			return grant, err
		}
	}
	return localtoken.Grant{}, localtoken.ErrNoPeer
}
