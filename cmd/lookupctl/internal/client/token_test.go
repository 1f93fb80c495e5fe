package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/localtoken"
)

// tokenLog records the tokens that servers receive, each with the scheme of its request.
type tokenLog struct {
	refuses string // refuses is a token that gets 401.

	mu   sync.Mutex
	seen []string
}

func (l *tokenLog) record(next http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
			scheme := "http"
			if r.TLS != nil {
				scheme = "https"
			}
			l.mu.Lock()
			l.seen = append(l.seen, scheme+" "+token)
			l.mu.Unlock()
			if token == l.refuses {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
		}
		next(w, r)
	})
}

func (l *tokenLog) want(t *testing.T, want ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.seen, want) {
		t.Errorf("the servers have received %q, want %q", l.seen, want)
	}
}

func serveOK(http.ResponseWriter, *http.Request) {}

func redirectTo(server string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, server+r.URL.Path, http.StatusTemporaryRedirect)
	}
}

func startServer(t *testing.T, start func(http.Handler) *httptest.Server, handler http.Handler) *httptest.Server {
	t.Helper()
	server := start(handler)
	t.Cleanup(server.Close)
	return server
}

// sharedPort accepts HTTP and HTTPS on one port, as a peer does.
type sharedPort struct {
	net.Listener
	config *tls.Config
}

type peekedConn struct {
	net.Conn
	reader io.Reader
}

func (c peekedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }

func (l sharedPort) Accept() (net.Conn, error) {
	const tlsHandshake = "\x16"
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	first, _ := io.ReadAll(io.LimitReader(conn, 1)) // The server notices a broken connection.
	conn = peekedConn{conn, io.MultiReader(strings.NewReader(string(first)), conn)}
	if string(first) == tlsHandshake {
		return tls.Server(conn, l.config), nil
	}
	return conn, nil
}

// startHTTPSPeer returns a server that refuses plain HTTP except for /livez, and a transport that trusts it.
func startHTTPSPeer(t *testing.T, log *tokenLog) (*httptest.Server, *http.Transport) {
	t.Helper()
	issuer := startServer(t, httptest.NewTLSServer, nil)
	peer := startServer(t, httptest.NewUnstartedServer, log.record(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil && r.URL.Path != api.PathLivez {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, `{"message":%q}`, api.CodeTLSRequired)
		}
	}))
	peer.Listener = sharedPort{peer.Listener, issuer.TLS}
	peer.Start()
	return peer, issuer.Client().Transport.(*http.Transport)
}

func offerLocalToken(t *testing.T, peer *httptest.Server, grant localtoken.Grant) {
	t.Helper()
	server, err := localtoken.Listen(peer.Listener.Addr().(*net.TCPAddr).AddrPort(), grant)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(server.Close)
}

func clientWith(token string, transport *http.Transport, addresses ...string) *Client {
	return &Client{Addresses: addresses, Token: token, Transport: transport, Timeout: time.Minute}
}

func TestNoTokenReachesAnHTTPSPeerInPlainText(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		scheme, path, user, local string
		want                      []string
		wantErr                   string
	}{
		"the user's":                {user: "user", want: []string{"https user"}},
		"the local one":             {local: "local", want: []string{"https local"}},
		"both":                      {user: "user", local: "local", want: []string{"https local"}},
		"the user's, with http://":  {scheme: "http://", user: "user", wantErr: "requires HTTPS"},
		"the local, with http://":   {scheme: "http://", local: "local", wantErr: "requires HTTPS"},
		"a route that needs no TLS": {path: api.PathLivez, user: "user"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log tokenLog
			peer, transport := startHTTPSPeer(t, &log)
			if test.local != "" {
				offerLocalToken(t, peer, localtoken.Grant{Token: test.local, HTTPS: true})
			}
			c := clientWith(test.user, transport, test.scheme+peer.Listener.Addr().String())
			_, err := c.Do(t.Context(), http.MethodPost, cmp.Or(test.path, api.PathPrune), []byte("{}"))
			if !strings.Contains(fmt.Sprint(err), cmp.Or(test.wantErr, "<nil>")) {
				t.Errorf("got the error %v, want %q", err, test.wantErr)
			}
			log.want(t, test.want...)
		})
	}
}

func TestEachPeerGetsOnlyItsOwnLocalToken(t *testing.T) {
	t.Parallel()
	var log tokenLog
	failing := startServer(t, httptest.NewServer, log.record(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != api.PathInfo {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	offerLocalToken(t, failing, localtoken.Grant{Token: "local"})
	other := startServer(t, httptest.NewServer, log.record(serveOK))
	c := clientWith("user", &http.Transport{}, failing.URL, other.URL)
	if _, err := c.Do(t.Context(), http.MethodGet, api.PathConfig, nil); err != nil {
		t.Error(err)
	}
	log.want(t, "http local", "http user")
}

func TestTokenFollowsARedirectOnlyToHTTPS(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		from, to func(http.Handler) *httptest.Server
		want     []string
	}{
		"to HTTPS":        {httptest.NewServer, httptest.NewTLSServer, []string{"https user"}},
		"to another port": {httptest.NewServer, httptest.NewServer, []string{"http user"}},
		"to plain text":   {httptest.NewTLSServer, httptest.NewServer, []string{"https user"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log tokenLog
			target := startServer(t, test.to, log.record(serveOK))
			gateway := startServer(t, test.from, log.record(redirectTo(target.URL)))
			transport := startServer(t, httptest.NewTLSServer, nil).Client().Transport.(*http.Transport)
			c := clientWith("user", transport, gateway.URL)
			if _, err := c.Do(t.Context(), http.MethodGet, api.PathConfig, nil); err != nil {
				t.Error(err)
			}
			log.want(t, test.want...)
		})
	}
}

func TestAnotherServerCannotRedirectToTheLocalToken(t *testing.T) {
	t.Parallel()
	var log tokenLog
	peer := startServer(t, httptest.NewServer, log.record(serveOK))
	offerLocalToken(t, peer, localtoken.Grant{Token: "local"})
	other := startServer(t, httptest.NewServer, redirectTo(peer.URL))
	c := clientWith("", &http.Transport{}, other.URL)
	if _, err := c.Do(t.Context(), http.MethodPost, api.PathPrune, nil); err != nil {
		t.Error(err)
	}
	log.want(t)
}

func TestWriteFailsOverWithoutTheTokenIfAPeerDoesNotTellItsScheme(t *testing.T) {
	t.Parallel()
	for name, handler := range map[string]http.HandlerFunc{
		"busy":   func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) },
		"broken": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var first, second tokenLog
			c := clientWith("user", &http.Transport{},
				startServer(t, httptest.NewServer, first.record(handler)).URL,
				startServer(t, httptest.NewServer, second.record(serveOK)).URL)
			if _, err := c.Do(t.Context(), http.MethodPost, api.PathPrune, nil); err != nil {
				t.Error(err)
			}
			first.want(t)
			second.want(t, "http user")
		})
	}
}

func TestLocalTokenIsThatOfTheFirstPeerOnThisHost(t *testing.T) {
	t.Parallel()
	peer := startServer(t, httptest.NewServer, nil)
	address := fmt.Sprint("localhost:", peer.Listener.Addr().(*net.TCPAddr).Port)
	c := clientWith("user", &http.Transport{}, "192.0.2.1", address)
	if token, _, err := c.LocalToken(t.Context()); !errors.Is(err, localtoken.ErrNoPeer) {
		t.Errorf("without a peer: got %q, %v", token, err)
	}
	offerLocalToken(t, peer, localtoken.Grant{Token: "local"})
	if token, from, err := c.LocalToken(t.Context()); token != "local" || from != address {
		t.Errorf("got %q from %q, %v", token, from, err)
	}
}

// acceptOnly refuses every other token with the status.
func acceptOnly(token string, status int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			w.WriteHeader(status)
		}
	}
}

func TestUsersTokenFollowsARefusedLocalToken(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		var log tokenLog
		peer := startServer(t, httptest.NewServer, log.record(acceptOnly("user", status)))
		offerLocalToken(t, peer, localtoken.Grant{Token: "local"})
		c := clientWith("user", &http.Transport{}, peer.URL)
		if _, err := c.Do(t.Context(), http.MethodPost, api.PathPrune, []byte("{}")); err != nil {
			t.Errorf("%d: %v", status, err)
		}
		log.want(t, "http local", "http user")
	}
}

func TestRefusalLeadsOnlyToAPeerWithALocalToken(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		user   string
		status int
	}{{"", http.StatusUnauthorized}, {"user", http.StatusUnauthorized}, {"user", http.StatusForbidden}} {
		refusing := startServer(t, httptest.NewServer, acceptOnly("admin", test.status))
		skipped := startServer(t, httptest.NewServer, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			t.Errorf("%+v: a peer without a local token was tried, and might have been dead", test)
		}))
		own := startServer(t, httptest.NewServer, acceptOnly("local", test.status))
		c := clientWith(test.user, &http.Transport{}, refusing.URL, skipped.URL, own.URL)
		if r, _ := c.Do(t.Context(), http.MethodPost, api.PathPrune, nil); r.Status != test.status {
			t.Errorf("%+v: status %d without a local token", test, r.Status)
		}
		offerLocalToken(t, own, localtoken.Grant{Token: "local"})
		if _, err := c.Do(t.Context(), http.MethodPost, api.PathPrune, nil); err != nil {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestTokenLeavesAuthorizationToAGatewayAndFollowsNoRedirect(t *testing.T) {
	t.Parallel()
	elsewhere := startServer(t, httptest.NewServer, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if sent := r.Header.Get(api.HeaderToken) + r.Header.Get("Authorization"); sent != "" {
			t.Errorf("%q has followed the redirect", sent)
		}
	}))
	gateway := startServer(t, httptest.NewServer, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "secret" || r.Header.Get(api.HeaderToken) != "user" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		redirectTo(elsewhere.URL)(w, r)
	}))
	c := clientWith("user", &http.Transport{}, "http://ops:secret@"+gateway.Listener.Addr().String())
	if _, err := c.Do(t.Context(), http.MethodGet, api.PathConfig, nil); err != nil {
		t.Error(err)
	}
}
