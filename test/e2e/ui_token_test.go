package e2e_test

import (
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
		Args: []string{"-lookup-token-file", file, "-log-level", "debug"},
	}).Peers[0]
	w.start(p)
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
	const offer = "Sign in to see topics, nsqds and events."
	for _, view := range []string{"overview", "peers", "events", "producers", "topics"} {
		b.open(p.URL("/ui/#/" + view))
		b.atBothWidths("token-signed-out-"+view, hasText(offer))
	}

	b.click("#view button", "Sign in")
	b.submitToken("wrong-" + token)
	b.atBothWidths("token-wrong", hasText("This token is not accepted."))
	b.submitToken(token)
	b.atBothWidths("token-signed-in-topics",
		hasText("orders")+" && "+hasText("Your token can create")+" && "+hasText("Sign out"))
	b.click("nav a", "nsqds")
	b.sees(nsqd.id())
	b.click("nav a", "Events")
	nsqd.publish(t, "invoices", "unread")
	b.sees("registered invoices") // Only the stream has registrations.

	// Without the token, the status would not name a topic that has lost its nsqd.
	gone := fakeNSQD(t, p.TCPAddress(), "n2.example")
	gone.mustCall(t, "REGISTER abandoned\n")
	must(t, gone.Close())
	b.click("nav a", "Overview")
	b.sees("Consumers of 1 topic find no nsqd.")
	b.click("footer a", "Status as JSON")
	b.waitForNewDocument(`document.contentType === "application/json" && ` + hasText("abandoned"))
	b.open(p.URL("/ui/#/events"))
	b.sees("registered invoices")

	b.click("button", "Sign out")
	b.sees(offer)
	b.waitFor("!" + hasText("invoices"))
	wantStreams(t, p, 0)

	b.click("#view button", "Sign in")
	b.submitToken(token)
	b.sees("invoices")
	b.wantNoErrors()
	must(t, os.WriteFile(file, []byte("another-0123456789abcdef"), 0o600))
	b.wantNoErrors("401") // A read that is under way can be refused.
	b.atBothWidths("token-revoked", hasText(signedOut)+" && "+hasText(offer)+" && !"+hasText("invoices"))
	b.wantNoRefusals(p)

	// At the debug level, the log has the URL of every request.
	log, err := os.ReadFile(p.LogPath())
	must(t, err)
	if !strings.Contains(string(log), "/ui/session") || strings.Contains(string(log), token) {
		t.Errorf("the log must have the requests, but not the token:\n%s", log)
	}
	b.wantNoErrors()
}
