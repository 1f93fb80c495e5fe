package e2e_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// proxyTo returns the URL of a proxy for a peer. It passes on each request for which intercept returns false.
func proxyTo(t *testing.T, p *supervisor.Peer, intercept func(http.ResponseWriter, *http.Request) bool) string {
	t.Helper()
	target, err := url.Parse(p.URL(""))
	must(t, err)
	peer := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			peer.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		proxy.CloseClientConnections() // The page's stream of events would hold up Close.
		proxy.Close()
	})
	return proxy.URL
}

// startPeerWithLookupToken starts a peer that shows nothing without the token that it returns.
func (w *world) startPeerWithLookupToken() (p *supervisor.Peer, token string) {
	token, file := "0123456789abcdef-lookup", filepath.Join(w.dir, "lookup")
	must(w.t, os.WriteFile(file, []byte(token), 0o600))
	return w.startPlainPeer("-lookup-token-file", file), token
}

func TestPageSignsInBehindAProxyWithAPassword(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		p, token := w.startPeerWithLookupToken()
		var hasExpired atomic.Bool
		proxy := proxyTo(t, p, func(w http.ResponseWriter, r *http.Request) bool {
			_, password, _ := r.BasicAuth()
			switch {
			case hasExpired.Load():
				w.WriteHeader(http.StatusForbidden)
			case password != "secret":
				w.Header().Set("WWW-Authenticate", `Basic realm="ops"`)
				w.WriteHeader(http.StatusUnauthorized)
			default:
				return false
			}
			return true
		})
		b.do(chromedp.Navigate(strings.Replace(proxy, "//", "//ops:secret@", 1) + "/ping"))
		b.open(proxy + "/ui/#/events")
		b.signIn(token)
		wantStreams(t, p, 1)
		w.nsqd("n1", p.TCPAddress()).publish(t, "orders", "unread")
		b.sees("registered orders")

		hasExpired.Store(true)
		b.atBothWidths("proxy-session-expired", hasText("Your session there may have expired"))
	})
}

// The proxy makes the peer look like one of 0.6.0, which a load balancer may choose during an upgrade.
func TestPageSignsInAtAPeerThatKnowsOnlyAuthorization(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		p, token := newWorld(t).startPeerWithLookupToken()
		var isOld atomic.Bool
		proxy := proxyTo(t, p, func(w http.ResponseWriter, r *http.Request) bool {
			if !isOld.Load() {
				return false
			}
			r.Header.Del("Lookupd-Token")
			switch r.URL.Path {
			case "/ui/restart":
				http.NotFound(w, r)
			case "/ui/session":
				isValid := r.Header.Get("Authorization") == "Bearer "+token
				_, _ = fmt.Fprintf(w, `{"admin_by":"","may_read":%t,"signed_in":%[1]t}`, isValid)
			default:
				return false
			}
			return true
		})
		b.open(proxy + "/ui/#/peers")
		b.signIn(token)
		isOld.Store(true)
		b.sees("It is unknown whether a rolling restart must wait.")
		b.open(proxy + "/ui/#/topics")
		b.sees("There is no topic yet.")
		b.sees("Sign out")
		wantStreams(t, p, 1)
	})
}

func TestPageIsNeverBlank(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		p := newWorld(t).startPlainPeer()
		proxy := proxyTo(t, p, func(_ http.ResponseWriter, r *http.Request) bool { return r.URL.Path == "/ui/live.js" })
		b.do(chromedp.Navigate(proxy + "/ui/"))
		b.atBothWidths("unloaded", hasText("This page has not loaded")+
			` && getComputedStyle(document.querySelector("#unloaded")).opacity === "1"`)

		// A browser that blocks cookies throws these errors.
		addScript := page.AddScriptToEvaluateOnNewDocument
		_, err := chromedp.Call(b.ctx, addScript, page.AddScriptToEvaluateOnNewDocumentParams{
			Source: `for (const name of ["localStorage", "sessionStorage", "SharedWorker"]) {
				Object.defineProperty(window, name, { get() { throw new DOMException("denied", "SecurityError"); } });
			}`,
		})
		must(t, err)
		b.open(p.URL("/ui/"))
		b.signIn(printedToken(t, p))
		b.click("button.theme", "")
		b.waitFor(`document.documentElement.dataset.theme && !` + hasText("This page has not loaded"))
	})
}
