package e2e_test

import (
	"fmt"
	"net/url"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// hasText returns the condition that the page shows a text.
func hasText(text string) string {
	return `document.body.innerText.replace(/\s+/g, " ").includes(` + mustJSON(text) + `)`
}

// factIs returns the condition that a row of the table of peers has these values, one for each peer.
func factIs(name string, values ...string) string {
	return fmt.Sprintf(`[...document.querySelectorAll(".facts tr")].some(row =>
		JSON.stringify([...row.cells].map(cell => cell.textContent)) === JSON.stringify(%s))`,
		mustJSON(slices.Concat([]string{name}, values)))
}

// changesAre returns the condition that the view offers changes, and that they all are "enabled" or "disabled".
func changesAre(state string) string {
	return `(buttons => buttons.length > 0 && buttons.every(b => b.matches(":` + state + `")))(
		[...document.querySelectorAll("#view button")].filter(b => b.textContent.endsWith("\u2026")))`
}

// The page shows a dash for a value of which it has no evidence.
const unknownFact = "\u2013"

// outage is a cluster with two nsqds, whose last peer serves the page.
type outage struct {
	*tab
	peers   []*supervisor.Peer
	nsqdURL string // This is the view of one nsqd, relative to /ui/#/.
}

func (o outage) view(name string) { o.open(o.peers[2].URL("/ui/#/" + name)) }

func TestPageThroughAnOutage(t *testing.T) {
	t.Parallel()
	inBrowser(t, func(t *testing.T, b *tab) {
		w := newWorld(t)
		o := outage{tab: b, peers: w.uiCluster(adminByAddress).Peers}
		for _, name := range []string{"n1", "n2"} {
			nsqd := w.nsqd(name, o.peers[0].TCPAddress(), o.peers[1].TCPAddress(), o.peers[2].TCPAddress())
			mustPost(t, nsqd.url("/topic/create?topic=orders"))
			mustPost(t, nsqd.url("/channel/create?topic=orders&channel=billing"))
			o.nsqdURL = "producers/" + url.PathEscape(nsqd.id())
		}

		o.healthy()
		must(t, o.peers[0].Kill())
		o.onePeerDown()
		must(t, o.peers[1].Kill())
		o.noQuorum()

		// The open page offers changes again with a quorum, and withdraws them when its own peer is gone.
		o.view("topics/orders")
		must(t, o.peers[1].Start())
		b.waitFor(changesAre("enabled") + " && !" + hasText("out of date"))
		b.wantNoErrors()
		must(t, o.peers[2].Kill())
		b.atBothWidths("peer-gone-topic", hasText("lookup-c has not answered")+" && "+changesAre("disabled"))
		b.wantNoErrors("ERR_")
	})
}

func (o outage) healthy() {
	a, b, c := o.peers[0], o.peers[1], o.peers[2]
	o.view("peers")
	o.waitFor(factIs("HTTP address", a.HTTPAddress(), b.HTTPAddress(), c.HTTPAddress()))
	o.waitFor(factIs("TCP address", a.TCPAddress(), b.TCPAddress(), c.TCPAddress()))
	o.waitFor(factIs("Peer address", a.PeerAddress(), b.PeerAddress(), c.PeerAddress()))
	o.waitFor(factIs("Reaches", "lookup-b, lookup-c", "lookup-a, lookup-c", "lookup-a, lookup-b"))
	o.atBothWidths("healthy-peers", changesAre("enabled"))
	o.view("topics/orders")
	o.atBothWidths("healthy-topic", hasText("Consumers find 2 nsqds.")+" && "+changesAre("enabled"))
	o.view("")
	o.atBothWidths("healthy-overview", hasText("checks passed"))
}

func (o outage) onePeerDown() {
	o.view("peers")
	o.atBothWidths("one-down-peers", factIs("Reaches", unknownFact, "lookup-c", "lookup-b"))
	o.waitFor(changesAre("enabled"))
	o.view("")
	o.atBothWidths("one-down-overview", hasText("Checked on 2 of 3 peers")+" && !"+hasText("checks passed"))
	o.click(".checks summary", "")
	o.atBothWidths("one-down-overview-checks", countsAddUp)
}

// countsAddUp is the condition that the checks which passed, failed and are incomplete make up the total.
const countsAddUp = `(m => m && Number(m[1]) + Number(m[3]) + Number(m[4]) === Number(m[2]))(
	document.body.innerText.match(/(\d+) of (\d+) checks passed, (\d+) found a problem, (\d+) are incomplete/))`

func (o outage) noQuorum() {
	o.view("peers")
	o.sees("Changes are not possible while this peer has no quorum.")
	o.waitFor(factIs("Reaches", unknownFact, unknownFact, "no peer"))
	o.waitFor(factIs("Sessions", unknownFact, unknownFact, "2"))
	o.waitFor(factIs("Behind by", unknownFact, unknownFact, unknownFact))
	o.atBothWidths("no-quorum-peers", changesAre("disabled")+" && !"+hasText("To add a peer"))

	stale := hasText("This may be out of date: it is what lookup-c knew")
	o.view("topics")
	o.atBothWidths("no-quorum-topics", stale+" && "+changesAre("disabled"))
	o.view("topics/orders")
	o.sees("Consumers get no answer from this peer. It last knew of 2 nsqds for this topic.")
	o.atBothWidths("no-quorum-topic", stale+" && "+changesAre("disabled"))
	o.view("producers")
	o.atBothWidths("no-quorum-nsqds", stale)
	o.view(o.nsqdURL)
	o.sees("It is connected to 1 peer.")
	o.atBothWidths("no-quorum-nsqd", stale+" && "+changesAre("disabled"))
	o.view("")
	o.click(".checks summary", "Checked on 1 of 3 peers")
	o.sees("What lookup-c knew")
	o.atBothWidths("no-quorum-overview", countsAddUp+" && !"+hasText("Last change"))
}
