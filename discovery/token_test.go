package discovery_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	nsq "github.com/nsqio/go-nsq"
)

// requireTLS responds like the plain side of a peer with HTTPS, and reports the path of each request.
func requireTLS(t *testing.T, paths chan<- string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if token := r.Header.Get("Authorization"); token != "" {
			t.Errorf("%s has %q in plain text", r.URL, token)
		}
		body := `{"message":"TLS_REQUIRED","https_port":4161}`
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			body = `{"code":"TLS_REQUIRED","message":"TLS_REQUIRED: this port speaks TLS"}`
		}
		http.Error(w, body, http.StatusForbidden)
		select {
		case paths <- r.URL.Path:
		default:
		}
	}
}

// isTLSProbe reports whether a request only asks whether the server requires TLS.
func isTLSProbe(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/") }

func awaitPath(t *testing.T, paths <-chan string, want string) {
	t.Helper()
	for path := ""; path != want; {
		path = receive(t, paths, "a request for "+want)
	}
}

func requireToken(token string, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	}
}

func redirectTo(base string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, base+r.URL.RequestURI(), http.StatusTemporaryRedirect)
	}
}

func serveTLS(t *testing.T, handler http.HandlerFunc) *httptest.Server {
	t.Helper()
	server := httptest.NewTLSServer(handler)
	t.Cleanup(server.Close)
	return server
}

func TestPeerWithHTTPSGetsNoTokenInPlainText(t *testing.T) {
	t.Parallel()
	config := nsq.NewConfig()
	config.AuthSecret = "of-the-config"
	t.Run("consumer", func(t *testing.T) {
		paths := make(chan string, 100)
		options := discovery.Options{AuthSecret: "of-the-options", Client: &http.Client{}}
		mustConnect(t, newConsumer(t, config), options, serve(t, requireTLS(t, paths)))
		awaitPath(t, paths, "/v1/watch")
	})
	t.Run("publisher", func(t *testing.T) {
		paths := make(chan string, 100)
		p, err := discovery.NewProducer(config, serve(t, requireTLS(t, paths)))
		if err != nil {
			t.Fatal(err)
		}
		defer p.Stop()
		awaitPath(t, paths, "/nodes")
	})
}

func TestPeerThatRestartsWithHTTPSGetsNoMoreTokensInPlainText(t *testing.T) {
	t.Parallel()
	var hasHTTPS atomic.Bool
	paths := make(chan string, 100)
	before, after := requireToken("secret", newLookupd(t).Config.Handler), requireTLS(t, paths)
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hasHTTPS.Load() {
			after(w, r)
		} else {
			before(w, r)
		}
	}))
	t.Cleanup(peer.Close)
	receive(t, watch(t, "orders", discovery.Options{AuthSecret: "secret"}, peer.URL), "the first list")
	hasHTTPS.Store(true)
	peer.CloseClientConnections()
	awaitPath(t, paths, "/lookup")
}

func TestTokenFollowsOnlyRedirectsToTheSameServer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		fromTLS, toTLS bool
		want           string
	}{
		{name: "to another port"},
		{name: "to another HTTPS port", fromTLS: true, toTLS: true},
		{name: "from HTTPS to HTTP", fromTLS: true},
		{name: "from HTTP to HTTPS", toTLS: true, want: "Bearer secret"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			start := func(useTLS bool, handler http.HandlerFunc) string {
				if useTLS {
					return serveTLS(t, handler).URL
				}
				return serve(t, handler)
			}
			state, tokens := newLookupd(t), make(chan string, 100)
			target := start(c.toTLS, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/watch" {
					tokens <- r.Header.Get("Authorization")
				}
				state.Config.Handler.ServeHTTP(w, r)
			})
			// All servers of httptest have the same certificate.
			options := discovery.Options{AuthSecret: "secret", Client: serveTLS(t, http.NotFound).Client()}
			watch(t, "orders", options, start(c.fromTLS, redirectTo(target)))
			if got := receive(t, tokens, "a watch"); got != c.want {
				t.Errorf("got the authorization %q, want %q", got, c.want)
			}
		})
	}
}

func TestTokenLeavesAuthorizationToAGateway(t *testing.T) {
	t.Parallel()
	state, headers := newLookupd(t), make(chan string, 100)
	gateway := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/watch" {
			user, password, _ := r.BasicAuth()
			headers <- user + " " + password + " " + r.Header.Get("Lookupd-Token")
		}
		state.Config.Handler.ServeHTTP(w, r)
	})
	watch(t, "orders", discovery.Options{AuthSecret: "secret"}, strings.Replace(gateway, "//", "//ops:password@", 1))
	if got := receive(t, headers, "a watch"); got != "ops password secret" {
		t.Errorf("got the user, password and token %q", got)
	}
}

func TestRedirectedPollKeepsTheTokenOfGoNSQ(t *testing.T) {
	t.Parallel()
	address, conns := acceptingNSQD(t)
	target := serve(t, requireToken("secret", newLookupd(t, address).Config.Handler))
	config := nsq.NewConfig()
	config.AuthSecret = "secret"
	options := discovery.Options{AuthSecret: "secret", Client: &http.Client{}}
	mustConnect(t, newConsumer(t, config), options, serve(t, redirectTo(target)))
	_ = receive(t, conns, "a connection to the nsqd that plain go-nsq would find").Close()
}

func TestPollOfAPlainAddressGetsTheTokenBesideItsHTTPSAddress(t *testing.T) {
	t.Parallel()
	state, tokens := newLookupd(t), make(chan string, 100)
	peer := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/lookup" {
			tokens <- r.Header.Get("Authorization")
		}
		state.Config.Handler.ServeHTTP(w, r)
	})
	secure := strings.Replace(peer, "http://", "https://", 1)
	config := nsq.NewConfig()
	config.LookupdPollInterval = 50 * time.Millisecond
	options := discovery.Options{AuthSecret: "secret", Client: &http.Client{}}
	mustConnect(t, newConsumer(t, config), options, secure, peer)
	if got := receive(t, tokens, "a poll"); got != "Bearer secret" {
		t.Errorf("the poll has the authorization %q", got)
	}
}
