package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestCreateSeveralChannels(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		args           string
		code, requests int
		want           string
	}{
		{"c1 -o json", exitOK, 1, `{"message":"Created channel c1 of topic orders (index 17)."}`},
		{"c2 c1 c2", exitOK, 1, "Created channels c1, c2 of topic orders (index 17).\n"},
		{"c1 c2 --dry-run", exitOK, 0, "Would create channels c1, c2 of topic orders.\n"},
		{"c1 refused", exitFailed, 1, "HTTP status 418"},
		{"c1 bad!", exitFailed, 0, "invalid name"},
		{"", exitUsage, 0, "TOPIC CHANNEL..."},
	} {
		p := newClusterPeer(t)
		for _, query := range []string{"channel=c1", "also=c2&channel=c1"} {
			p.responses["POST /channel/create?"+query+"&relist=true&required=true&topic=orders"] = struct{}{}
		}
		code, out, stderr := call(t, nil, strings.Fields("-a "+p.address+" channel create orders "+c.args)...)
		if code != c.code || len(p.changes()) != c.requests || !strings.Contains(out+stderr, c.want) {
			t.Errorf("%s: exit code %d after %q: %s%s", c.args, code, p.changes(), out, stderr)
		}
	}
}

// newPeerWithGaps returns a peer at which one nsqd lacks the channel c1 of the topic orders, and another lacks c2.
func newPeerWithGaps(t *testing.T, status any) *fakePeer {
	t.Helper()
	p := newClusterPeer(t)
	p.respond("GET /v1/status", status)
	p.respond("GET /v1/topics/orders",
		api.TopicState{MissingChannels: map[registry.ProducerID][]string{"n1:4150": {"c1"}, "n2:4150": {"c2"}}})
	return p
}

func TestCreateCountsTheNSQDsThatNoRepairReaches(t *testing.T) {
	t.Parallel()
	for repairs, want := range map[bool]int{true: 0, false: 1} {
		status := testutil.HealthyStatus()
		for i := range status.Peers {
			status.Peers[i].RepairChannels = &repairs
		}
		lookupd := &client.Client{
			Addresses: []string{newPeerWithGaps(t, status).address}, Transport: &http.Transport{},
			Timeout: time.Minute,
		}
		if got := countUnrepaired(t.Context(), lookupd, "orders", []string{"c1"}); got != want {
			t.Errorf("with -repair-channels=%t: got %d, want %d", repairs, got, want)
		}
	}
}

func TestCreateDoesNotWaitForAStatusThatHangs(t *testing.T) {
	t.Parallel()
	p := newPeerWithGaps(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	code, out, stderr := call(t, nil, "-a", p.address, "--timeout=1h", "channel", "create", "orders", "c1")
	if code != exitOK || stderr != "" {
		t.Errorf("exit code %d: %s%s", code, out, stderr)
	}
}
