package e2e_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// Without a token, the page shows the cluster's health but nothing of the registry. A lookup token reveals the rest.
func TestPageWithLookupTokens(t *testing.T) {
	t.Parallel()
	inBrowser(t, testLookupTokens)
}

func testLookupTokens(t *testing.T, b *tab) {
	w := newWorld(t)
	const token = "0123456789abcdef-token"
	file := filepath.Join(w.dir, "token")
	must(t, os.WriteFile(file, []byte(token), 0o600))
	p := w.NewCluster(supervisor.ClusterConfig{
		Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1),
		Args: []string{"-admin-cidr", "192.0.2.0/24", "-lookup-token-file", file, "-log-level", "debug"},
	}).Peers[0]
	w.start(p)
	b.wantNoErrors("401")
	b.open(p.URL("/ui/"))
	b.sees("No nsqd has registered yet.")
	nsqd := w.nsqd("n1", p.TCPAddress())
	nsqd.publish(t, "orders", "unread")

	for _, view := range []string{"", "events"} {
		b.open(p.URL("/ui/#/" + view))
		b.sees("Events need a token.")
	}
	b.click("button", "Find")
	b.do(chromedp.KeyEvent("x"))
	b.sees("Topics cannot be searched. This needs a token.")
	const offer = "Sign in with a lookup token to see topics, nsqds and events."
	for _, view := range []string{"overview", "peers", "events", "producers", "topics"} {
		b.open(p.URL("/ui/#/" + view))
		b.atBothWidths("token-signed-out-"+view, hasText(offer))
	}

	signIn := func(token string) {
		b.do(chromedp.Clear("#dialog input"), chromedp.SendKeys("#dialog input", token))
		b.click("#dialog .primary", "Sign in")
	}
	b.click("#view button", "Sign in")
	signIn("wrong-" + token)
	b.atBothWidths("token-wrong", hasText("This token is not accepted."))
	b.wantNoErrors("403")
	signIn(token)
	b.atBothWidths("token-signed-in-topics", hasText("orders")+" && "+hasText("Read-only.")+" && "+hasText("Sign out"))
	const readable = `location.href + document.cookie + JSON.stringify({...localStorage, ...sessionStorage})`
	if got := js[string](b, readable); got != p.URL("/ui/#/topics")+"{}" {
		t.Errorf("scripts can read %s", got)
	}
	b.click("nav a", "nsqds")
	b.sees(nsqd.id())
	b.click("nav a", "Events")
	nsqd.publish(t, "invoices", "unread")
	b.sees("registered invoices") // Only the stream has registrations.

	b.click("button", "Sign out")
	b.sees(offer)
	b.waitFor("!" + hasText("invoices"))
	eventually(t, func(ctx context.Context) error {
		return says(ctx, p, "/metrics", http.StatusOK, `lookupd_waiting_requests{kind="events"} 0`+"\n")
	})

	b.click("#view button", "Sign in")
	signIn(token)
	b.sees("invoices")
	must(t, os.WriteFile(file, []byte("another-0123456789abcdef"), 0o600))
	b.sees(offer)
	b.waitFor("!" + hasText("invoices"))

	// At the debug level, the log has the URL of every request.
	log, err := os.ReadFile(p.LogPath())
	must(t, err)
	if !strings.Contains(string(log), "/ui/session") || strings.Contains(string(log), token) {
		t.Errorf("the log must have the requests, but not the token:\n%s", log)
	}
	b.wantNoErrors()
}
