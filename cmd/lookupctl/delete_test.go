package main

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

const (
	readOrders   = "GET /stats?format=json&include_mem=false&topic=orders"
	deleteOrders = "POST /topic/delete?topic=orders"
	deleteC1     = "POST /channel/delete?channel=c1&topic=orders"
)

// ordersWith returns the statistics of an nsqd whose topic orders has these channels.
func ordersWith(channels ...nsqstats.Channel) nsqstats.Stats {
	return nsqstats.Stats{Topics: []nsqstats.Topic{{Name: "orders", Channels: channels}}}
}

// newPeerWithNSQDs returns a peer and its nsqds n:1, n:2 and so on, each of which is on a page of its own. An nsqd
// responds to /stats as given until it gets a deletion, and has no topic afterwards.
func newPeerWithNSQDs(t *testing.T, stats ...any) (p *fakePeer, nsqds []*fakePeer) {
	t.Helper()
	p = newClusterPeer(t)
	var listed api.NSQDs
	request := "GET /v1/producers?limit=1000"
	for i, response := range stats {
		info := registry.ProducerInfo{BroadcastAddress: "n", TCPPort: i + 1}
		nsqd := newFakePeer(t, map[string]any{"GET /info": info, readOrders: response})
		remove := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if len(p.changes()) == 0 {
				t.Error("an nsqd has got the deletion before the registry, so consumers would create the name again")
			}
			nsqd.respond(readOrders, nsqstats.Stats{})
		})
		nsqd.responses[deleteOrders], nsqd.responses[deleteC1] = remove, remove
		nsqds = append(nsqds, nsqd)

		port := int(netip.MustParseAddrPort(nsqd.address).Port())
		listed.NSQDs = append(listed.NSQDs, registry.NSQD{
			Announced: info.ID(), ProducerInfo: registry.ProducerInfo{BroadcastAddress: "127.0.0.1", HTTPPort: port},
		})
		page := api.ProducersPage{Producers: []api.ProducerState{{ProducerInfo: info}}}
		if i < len(stats)-1 {
			page.Next = strings.Repeat("x", i+1)
		}
		p.responses[request] = page
		request = "GET /v1/producers?after=" + page.Next + "&limit=1000"
	}
	p.responses["GET /v1/nsqds"] = listed
	return p, nsqds
}

func TestDeleteEverywherePreviewShowsWhatEachNSQDLoses(t *testing.T) {
	t.Parallel()
	client := func(address string) nsqstats.Client { return nsqstats.Client{RemoteAddress: address, UserAgent: "go"} }
	busy := ordersWith(
		nsqstats.Channel{Name: "c1", Depth: 1, InFlight: 2, Deferred: 4},
		nsqstats.Channel{Name: "c2", Depth: 8, Clients: []nsqstats.Client{client("a:1"), client("b:1")}})
	busy.Topics[0].Depth, busy.Producers = 16, []nsqstats.Client{client("c:1"), client("d:1")}
	busy.Producers[0].Published = []nsqstats.Published{{Topic: "other"}}
	busy.Producers[1].Published = []nsqstats.Published{{Topic: "other"}, {Topic: "orders"}}
	halfProven := ordersWith(nsqstats.Channel{Name: "c2"}, nsqstats.Channel{Name: "tail#ephemeral"})

	const caveat = "An nsqd that has crashed may have unread messages on disk although it counts 0.\n"
	for command, want := range map[string]string{
		"topic delete orders": "topic orders is on 2 nsqds.\n" +
			"  n:2  31 messages unread\n" +
			"    a:1 (go) reads c2, and may create it again\n" +
			"    b:1 (go) reads c2, and may create it again\n" +
			"    d:1 (go) publishes, and may create it again\n" +
			"  n:3  0 messages unread\n" + caveat,
		"channel delete orders c1": "channel c1 of topic orders is on 1 nsqd.\n  n:2  7 messages unread\n",
	} {
		p, _ := newPeerWithNSQDs(t, nsqstats.Stats{}, busy, halfProven)
		code, out, stderr := call(t, nil, strings.Fields(command+" --everywhere --dry-run -a "+p.address)...)
		if code != exitOK || out != want {
			t.Errorf("%s: exit code %d\n%s%s\nwant\n%s", command, code, out, stderr, want)
		}
	}

	p, _ := newPeerWithNSQDs(t, ordersWith(), http.StatusInternalServerError)
	_, _, stderr := callAtTerminal(t, "n\n", "topic", "delete", "orders", "--everywhere", "-a", p.address)
	shown, _, _ := strings.Cut(stderr, "[y/N]")
	if !strings.Contains(shown, caveat) || !strings.Contains(shown, "nsqd n:2 did not answer") {
		t.Errorf("the prompt hides that a topic without channels and a silent nsqd may have messages:\n%s", stderr)
	}
}

func TestDeletionNeedsConsent(t *testing.T) {
	t.Parallel()
	for _, command := range []string{
		"topic delete orders", "topic delete orders --everywhere", "channel delete orders c1 --everywhere",
	} {
		p, nsqds := newPeerWithNSQDs(t, ordersWith(nsqstats.Channel{Name: "c1"}))
		wantNoChangeWithoutConsent(t, p, strings.Fields(command)...)
		if changes := nsqds[0].changes(); len(changes) > 0 {
			t.Errorf("%s: the nsqd has got %q", command, changes)
		}
	}
}

func TestDeleteEverywhereAsksAgainIfMoreWouldBeLost(t *testing.T) {
	t.Parallel()
	idle, unread := ordersWith(nsqstats.Channel{Name: "c1"}), ordersWith(nsqstats.Channel{Name: "c1", Depth: 1})
	for name, test := range map[string]struct {
		shown, meanwhile any
		asksAgain        bool
	}{
		"the first message":   {idle, unread, true},
		"a consumer":          {idle, ordersWith(nsqstats.Channel{Name: "c1", Clients: []nsqstats.Client{{}}}), true},
		"another nsqd":        {nsqstats.Stats{}, idle, true},
		"a silent nsqd again": {http.StatusInternalServerError, unread, true},
		"a further message":   {unread, ordersWith(nsqstats.Channel{Name: "c1", Depth: 2}), false},
	} {
		p, nsqds := newPeerWithNSQDs(t, unread, test.shown)
		p.responses[deleteC1] = http.StatusForbidden // The test needs only the request.
		args := []string{"channel", "delete", "orders", "c1", "--everywhere"}
		_, stderr := callAndAgree(t, p, args, func() { nsqds[1].respond(readOrders, test.meanwhile) })
		asked := strings.Count(stderr, "[y/N]") == 2
		if deleted := len(p.changes()) > 0; asked != test.asksAgain || deleted == test.asksAgain {
			t.Errorf("%s: sent %q: %s", name, p.changes(), stderr)
		}
	}
}

func TestDeleteEverywhereSucceedsOnlyIfTheNameIsGone(t *testing.T) {
	t.Parallel()
	lacksName := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(api.HeaderIndex, "17")
		w.WriteHeader(http.StatusNotFound)
		_ = json.NewEncoder(w).Encode(api.Error{Message: api.CodeTopicNotFound})
	})
	both := ordersWith(nsqstats.Channel{Name: "c1"}, nsqstats.Channel{Name: "c2"})
	all := []int{1, 2, 3} // The fourth nsqd lacks the channel.
	for name, test := range map[string]struct {
		peer, nsqd map[string]any // These responses replace those of the peer and of the second nsqd.
		sentTo     []int          // sentTo has the nsqds that get the deletion.
		failure    string
	}{
		"all succeed": {sentTo: all},
		"only the nsqds have it": {
			peer: map[string]any{"GET /lookup?topic=orders": lacksName, deleteC1: lacksName}, sentTo: all,
		},
		"the registry refuses": {peer: map[string]any{deleteC1: http.StatusConflict}, failure: "WOULD_LOSE_QUORUM"},
		"a page of nsqds fails": {
			peer:    map[string]any{"GET /v1/producers?after=x&limit=1000": http.StatusConflict},
			failure: "WOULD_LOSE_QUORUM",
		},
		"an nsqd cannot be read": {
			nsqd:   map[string]any{readOrders: http.StatusInternalServerError},
			sentTo: []int{1, 3}, failure: "nsqd n:2 did not answer",
		},
		"it cannot be read afterwards": {
			nsqd:   map[string]any{readOrders: inTurn(both), deleteC1: struct{}{}},
			sentTo: all, failure: "nsqd n:2 did not answer",
		},
		"an nsqd refuses": {
			nsqd: map[string]any{deleteC1: http.StatusInternalServerError}, sentTo: all, failure: "1 nsqd failed",
		},
		"a client creates it again": {nsqd: map[string]any{deleteC1: struct{}{}}, sentTo: all, failure: "is back"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p, nsqds := newPeerWithNSQDs(t, both, both, both, ordersWith(nsqstats.Channel{Name: "c2"}))
			maps.Copy(p.responses, test.peer)
			maps.Copy(nsqds[1].responses, test.nsqd)
			args := strings.Fields("channel delete orders c1 --everywhere -y -a " + p.address)
			code, out, stderr := call(t, nil, args...)
			if (code == exitOK) != (test.failure == "") || !strings.Contains(stderr, test.failure) {
				t.Errorf("exit code %d, want the failure %q\n%s%s", code, test.failure, out, stderr)
			}
			for i, nsqd := range nsqds {
				var want []string
				if slices.Contains(test.sentTo, i+1) {
					want = []string{deleteC1}
				}
				if got := nsqd.changes(); !slices.Equal(got, want) {
					t.Errorf("nsqd %d has got %q, want %q", i+1, got, want)
				}
			}
		})
	}
}

func TestDeleteEverywhereGoesByItsLatestPreview(t *testing.T) {
	t.Parallel()
	p, nsqds := newPeerWithNSQDs(t, ordersWith(), nsqstats.Stats{})
	nsqds[0].responses[deleteOrders] = http.StatusInternalServerError // This ends the command before its last check.
	operator := io.MultiReader(&slowOperator{func() { nsqds[1].respond(readOrders, ordersWith()) }},
		strings.NewReader("y\n"))
	_, _, stderr := callWith(t, output.Streams{In: operator, InTerminal: true}, nil,
		"topic", "delete", "orders", "--everywhere", "-a", p.address)
	if got := nsqds[1].changes(); strings.Count(stderr, "[y/N]") != 2 || !slices.Equal(got, []string{deleteOrders}) {
		t.Errorf("the nsqd that has got the topic meanwhile has received %q: %s", got, stderr)
	}
}
