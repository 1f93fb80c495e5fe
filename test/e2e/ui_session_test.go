package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/lookupd/lookupd/internal/supervisor"
)

const signedOut = "You are signed out. This peer no longer accepts your token."

// startPlainPeer starts a peer that has only these flags besides its addresses.
func (w *world) startPlainPeer(args ...string) *supervisor.Peer {
	w.t.Helper()
	p := w.NewCluster(supervisor.ClusterConfig{
		Path: binaries.lookupd, Dir: w.dir, Ports: ports(w.t, 1), Args: args,
	}).Peers[0]
	w.start(p)
	return p
}

// printedToken returns the output of lookupctl token.
func printedToken(t *testing.T, p *supervisor.Peer) string {
	t.Helper()
	out, code := lookupctl(t, nil, "token", "-a", p.HTTPAddress())
	if code != 0 {
		t.Fatalf("lookupctl token exits with %d: %s", code, out)
	}
	return strings.TrimSpace(out)
}

// submitToken pastes a token into the open sign-in dialog, and submits it.
func (b *tab) submitToken(token string) {
	b.t.Helper()
	b.waitFor(`document.querySelector("#dialog[open] input")`)
	js[bool](b, `(input => {
		input.value = `+mustJSON(token)+`;
		return input.dispatchEvent(new Event("input", { bubbles: true }));
	})(document.querySelector("#dialog input"))`)
	b.click("#dialog .primary", "Sign in")
}

func (b *tab) signIn(token string) {
	b.t.Helper()
	b.click("footer button", "Sign in")
	b.submitToken(token)
	b.sees("Sign out")
}

// waitForNewDocument is waitFor during a navigation, which makes an evaluation fail.
func (b *tab) waitForNewDocument(expression string) {
	b.t.Helper()
	eventually(b.t, func(context.Context) error {
		holds, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool]("!!("+expression+")"))
		if err == nil && !holds {
			return fmt.Errorf("not true: %s", expression)
		}
		return err
	})
}

// wantStreams waits until the peer holds this many streams of events.
func wantStreams(t testing.TB, p *supervisor.Peer, n int) {
	t.Helper()
	eventually(t, func(ctx context.Context) error {
		return says(ctx, p, "/metrics", http.StatusOK, fmt.Sprintf("lookupd_waiting_requests{kind=\"events\"} %d\n", n))
	})
}

// wantNoRefusals requires that the peer refuses no request while the page reads its state twice.
func (b *tab) wantNoRefusals(p *supervisor.Peer) {
	b.t.Helper()
	refusals := func() string {
		_, metrics, err := supervisor.Get(within(b.t, patience), p.URL("/metrics"))
		if err != nil {
			b.t.Fatal(err)
		}
		counters := regexp.MustCompile(`(?m)^lookupd_http_request_duration_seconds_count\{code="40[13]".*$`)
		return strings.Join(counters.FindAllString(string(metrics), -1), "\n")
	}
	before := refusals()
	js[bool](b, `(performance.clearResourceTimings(), true)`)
	b.waitFor(`performance.getEntriesByName(new URL("/v1/status", location)).length >= 2`)
	if after := refusals(); after != before {
		b.t.Errorf("the page keeps being refused. Before:\n%s\nAfter:\n%s", before, after)
	}
}

func TestPageSignsInWithTheLocalToken(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		p := w.startPlainPeer()
		token := printedToken(t, p)
		b.open(p.URL("/ui/#/topics"))
		b.sees("Sign in as an admin to make changes on this page.")
		b.atBothWidths("signed-out", hasText("Without a token, any client can create and delete topics"))
		b.click("#view button", "Sign in")
		b.atBothWidths("sign-in", hasText("run lookupctl token on the host of peer a"))
		for _, wrong := range []struct{ token, message string }{
			{"\u201c" + token + "\u201d", "A token has only ASCII letters"},
			{strings.Repeat(token, 1000), "This is too long for a token."},
			{"Bearer " + token, "and no spaces"},
			{token[1:], "This token is not accepted."},
		} {
			b.submitToken(wrong.token)
			b.sees(wrong.message)
		}
		b.submitToken(" " + token + " ")
		b.sees("Sign out")

		b.open(p.URL("/ui/#/topics"))
		b.click("button", "Create topic")
		b.do(chromedp.SendKeys("#dialog input", "orders"))
		b.click("#dialog .primary", "Create")
		b.sees("No nsqd has registered this topic.")
		b.click("nav a", "Clients")
		b.sees("This page and lookupctl are not listed.")
		b.wantNoErrors()

		must(t, restart(p))
		b.atBothWidths("restarted", hasText(signedOut)+" && "+hasText("Only admins see")+" && !"+hasText("Sign out"))
		b.wantAccessible("signed out by a restart")
		b.wantNoRefusals(p)
		b.click("nav a", "Events")
		w.nsqd("n1", p.TCPAddress()).publish(t, "invoices", "unread")
		b.sees("registered invoices") // Only the stream has registrations.
		b.signIn(printedToken(t, p))
		b.waitFor("!" + hasText(signedOut))

		must(t, p.Kill())
		b.click("button", "Sign out")
		b.waitFor(`sessionStorage.length === 0 && !document.querySelector("#dialog input").value && ` +
			hasText("Sign in"))
		b.wantNoErrors("ERR_", "403") // A read that is under way during the restart can be refused.
	})
}

func TestPageSharesEventsOnlyAmongTabsWithTheSameToken(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, first *tab) {
		w := newWorld(t)
		const lookupToken, writeToken = "0123456789abcdef-lookup", "0123456789abcdef-write"
		lookupFile, writeFile := filepath.Join(w.dir, "lookup"), filepath.Join(w.dir, "write")
		must(t, os.WriteFile(lookupFile, []byte(lookupToken), 0o600))
		must(t, os.WriteFile(writeFile, []byte(writeToken), 0o600))
		p := w.startPlainPeer("-lookup-token-file", lookupFile, "-write-token-file", writeFile)
		nsqd := w.nsqd("n1", p.TCPAddress())
		second, writer, stranger := newTab(t, first.ctx), newTab(t, first.ctx), newTab(t, first.ctx)
		for b, token := range map[*tab]string{first: lookupToken, second: lookupToken, writer: writeToken} {
			b.open(p.URL("/ui/#/events"))
			b.signIn(token)
		}
		stranger.open(p.URL("/ui/#/events"))
		nsqd.publish(t, "orders", "unread")
		for _, b := range []*tab{first, second, writer} {
			b.sees("registered orders")
		}
		wantStreams(t, p, 2)

		first.click("button", "Pause")
		first.click("button", "Sign out")
		writer.click("button", "Sign out")
		wantStreams(t, p, 1)

		// The stream resumes after a restart, which a token from a file survives.
		must(t, restart(p))
		nsqd.publish(t, "invoices", "unread")
		second.sees("registered invoices")
		for _, b := range []*tab{first, writer, stranger} {
			b.sees("Events need a token.")
			if text := js[string](b, "document.body.innerText"); strings.Contains(text, "registered") {
				t.Errorf("a tab without a token shows events: %s", text)
			}
			b.wantNoErrors("ERR_")
		}
	})
}

// Browsers send a cookie to every port of a host, where programs such as nsqadmin listen.
func TestPageSendsItsTokenToNoOtherPort(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		p := newWorld(t).startPlainPeer()
		other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Cookie") != "" || r.Header.Get("Authorization") != "" || r.URL.RawQuery != "" {
				t.Errorf("another port received %s with %v", r.URL, r.Header)
			}
			_, _ = fmt.Fprint(w, "<html><body><div id=view><h1>Another program")
		}))
		t.Cleanup(other.Close)
		b.open(p.URL("/ui/"))
		b.signIn(printedToken(t, p))
		const elsewhere = `location.search + location.hash + document.cookie + Object.keys(localStorage)`
		if got := js[string](b, elsewhere); got != "" {
			t.Errorf("the sign-in has left %q outside sessionStorage", got)
		}
		b.open(other.URL)
		if n := js[int](b, "sessionStorage.length"); n > 0 {
			t.Errorf("another port can read %d items of sessionStorage", n)
		}
		b.open(p.URL("/ui/"))
		b.sees("Sign out")
		b.wantNoErrors()
	})
}

func TestPageFollowsNoRedirect(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		p := newWorld(t).startPlainPeer()
		var redirects atomic.Bool
		proxy := proxyTo(t, p, func(w http.ResponseWriter, r *http.Request) bool {
			switch {
			case r.URL.Path == "/elsewhere":
				t.Errorf("the page has followed a redirect with %v", r.Header)
			case redirects.Load() || r.URL.Path == "/v1/events":
				http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
			default:
				return false
			}
			return true
		})
		b.open(proxy + "/ui/")
		b.signIn(printedToken(t, p))
		redirects.Store(true)
		b.sees("A proxy has turned this page away")
	})
}
