package discovery

import (
	"net/http"
	"net/url"
	"os"
	"strings"
)

// headerToken carries the token if a gateway needs the header Authorization.
const headerToken = "Lookupd-Token"

// tokenTransport decides where a token goes. It sees each request to a lookupd, including every step of a redirect.
//
// The endpoint's token goes only to the server that the program has named. No token, not even the one that go-nsq puts
// into its polls, goes in plain text to a peer with HTTPS.
type tokenTransport struct {
	endpoint   endpoint
	afterProbe func() // afterProbe, if set, is called each time that requiresTLS has had its response.
}

// RoundTrip implements http.RoundTripper.
func (t tokenTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	e := t.endpoint
	request = request.Clone(request.Context())
	if e.secret != "" && isSameServer(e.url, request.URL) {
		setToken(request, e.secret)
	}
	if request.URL.Scheme == "http" && request.Header.Get("Authorization") != "" {
		hasHTTPS, err := requiresTLS(e.client.Transport, request)
		if err != nil {
			return nil, err
		}
		if t.afterProbe != nil {
			t.afterProbe()
		}
		if hasHTTPS { // The request is still sent, so that the peer can show its operator whom it refuses.
			request.Header.Del("Authorization")
			request.Header.Del(headerToken)
		}
	}
	return e.client.Transport.RoundTrip(request)
}

// setToken adds a token to a request. If the URL has a user and password for a gateway, those get the usual header.
func setToken(request *http.Request, token string) {
	user := request.URL.User
	if user == nil {
		request.Header.Set("Authorization", "Bearer "+token)
		return
	}
	password, _ := user.Password()
	request.SetBasicAuth(user.Username(), password) // go-nsq may have put its own token there.
	request.Header.Set(headerToken, token)
}

// isSameServer reports whether target has the scheme, host and port of the given URL, or is its upgrade to HTTPS. That
// usually has another port.
func isSameServer(given, target *url.URL) bool {
	if given.Scheme == "http" && target.Scheme == "https" {
		return strings.EqualFold(given.Hostname(), target.Hostname())
	}
	return given.Scheme == target.Scheme && strings.EqualFold(given.Host, target.Host)
}

// requiresTLS asks the server of a request, without a token, whether it refuses plain HTTP. The result is never cached,
// because a peer can restart with HTTPS between any two requests.
//
// It requests the parent of the request's path. A peer responds to that at once, and does not take the missing token
// for a refused client.
func requiresTLS(transport http.RoundTripper, request *http.Request) (bool, error) {
	ctx, parent := request.Context(), request.URL.ResolveReference(&url.URL{Path: "./"})
	probe := &http.Request{Method: http.MethodGet, URL: parent, Header: http.Header{}}
	response, err := transport.RoundTrip(probe.WithContext(ctx))
	if err == nil {
		defer response.Body.Close()
		return strings.HasPrefix(readStatusError(response).message, codeTLSRequired), ctx.Err()
	}
	if ctx.Err() != nil || isDialError(err) || os.IsTimeout(err) {
		return false, err
	}
	return false, nil // A gateway may close the connection of every request that lacks its token.
}
