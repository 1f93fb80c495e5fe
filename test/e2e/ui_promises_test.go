package e2e_test

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// headlineIs returns the condition that the overview's headline is exactly this text.
func headlineIs(text string) string {
	return `document.querySelector("h1.answer").innerText.replace(/\s+/g, " ").trim() === ` + mustJSON(text)
}

// whatIfDied presses a peer's button "What if it died?", and waits until the page responds with exactly this text.
func (b *tab) whatIfDied(peer *supervisor.Peer, want string) {
	b.t.Helper()
	b.click(`button[aria-label="What if `+peer.Name()+` died?"]`, "")
	b.waitFor(`document.querySelector(".whatif").textContent.trim() === ` + mustJSON(want))
}

func TestPagePromisesNoNSQDThatHasOnlyOnePeer(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		peers := w.uiCluster().Peers
		w.nsqd("n1", peers[2].TCPAddress()).publish(t, "orders", "unread")
		b.open(peers[0].URL("/ui/"))

		b.waitFor(headlineIs("Consumers find their nsqds. Lookups would still work if one peer died."))
		b.whatIfDied(peers[2], "Without lookup-c, lookups would still work. No other peer could fail then. "+
			"Consumers would lose 1 nsqd after -inactive-producer-timeout, unless it connects to another peer.")
		b.whatIfDied(peers[1], "Without lookup-b, lookups would still work. No other peer could fail then. "+
			"No nsqd depends on lookup-b alone.")
		b.wantNoErrors()
	})
}

// Lookups already omit a silent nsqd, whatever happens to its peers.
func TestPageBlamesNoPeerForASilentNSQD(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		peers := newWorld(t).uiCluster("-inactive-producer-timeout=1s").Peers
		connect(t, peers[1], said{Address: "n1.example", TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0"})
		eventually(t, func(ctx context.Context) error {
			return says(ctx, peers[0], "/v1/producers", http.StatusOK, `"suspended"`)
		})
		b.open(peers[0].URL("/ui/"))

		b.whatIfDied(peers[2], "Without lookup-c, lookups would still work. No other peer could fail then. "+
			"No nsqd depends on lookup-c alone.")
		b.wantNoErrors()
	})
}

// Without a token, the page cannot see to which peers an nsqd is connected.
func TestPagePromisesNoNSQDThatItCannotSee(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		file := filepath.Join(w.dir, "token")
		must(t, os.WriteFile(file, []byte("0123456789abcdef-token"), 0o600))
		c := w.NewCluster(supervisor.ClusterConfig{
			Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 3),
			Args: []string{"-admin-cidr", "192.0.2.0/24", "-lookup-token-file", file},
		})
		must(t, c.Start(within(t, patience)))
		w.nsqd("n1", c.Peers[2].TCPAddress()).publish(t, "orders", "unread")
		b.open(c.Peers[0].URL("/ui/"))

		b.sees("1 nsqd")
		b.whatIfDied(c.Peers[2], "Without c, lookups would still work. No other peer could fail then.")
		b.wantNoErrors()
	})
}

func TestPageCallsOnlyASinglePeerTheOnlyOne(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		voter := w.cluster(1, "-bootstrap-expect=1").Peers[0]
		w.nsqd("n1", voter.TCPAddress()).publish(t, "orders", "unread")
		b.open(voter.URL("/ui/"))
		b.waitFor(headlineIs("Consumers find their nsqds. Lookups would stop if this peer died: it is the only one."))
		b.whatIfDied(voter, "Without a, lookups would stop. Consumers that are connected would stay connected.")

		replica := w.NewPeer(supervisor.PeerConfig{
			Name: "b", Path: binaries.lookupd, Dir: w.dir, Ports: ports(t, 1)[0],
			Join: []string{voter.GossipAddress()}, Args: []string{"-non-voter"},
		})
		w.start(replica)
		b.open(replica.URL("/ui/"))
		b.waitFor(headlineIs("Consumers find their nsqds. Lookups could stop if one peer died."))
		b.wantNoErrors()
	})
}

func TestPageSaysWhichNSQDsGetAndKeepAChannel(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		for flag, want := range map[string]string{
			"-repair-channels=true":  "lookupd also creates it on the nsqds that have the topic now",
			"-repair-channels=false": "Other nsqds get it only when a consumer subscribes there.",
		} {
			peer := newWorld(t).cluster(1, flag, adminByAddress).Peers[0]
			mustPost(t, peer.URL("/channel/create?topic=orders&channel=mail"))
			b.open(peer.URL("/ui/#/topics/orders"))
			b.click("button", "Create channel")
			b.sees(want)
			b.click("dialog button", "Cancel")
			b.click("button[data-do=delete-channel]", "Delete")
			b.sees("The nsqds that have it keep it, and it fills there")
			b.wantNoErrors()
		}
	})
}
