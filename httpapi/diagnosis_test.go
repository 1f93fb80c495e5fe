package httpapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

var update = flag.Bool("update", false, "rewrite the golden files and docs/schema")

// golden compares a document with its file in testdata/golden. What differs
// from run to run is replaced first: old, new, old, new.
func golden(t *testing.T, name, body string, replace ...string) {
	t.Helper()
	var indented bytes.Buffer
	if err := json.Indent(&indented, []byte(strings.NewReplacer(replace...).Replace(body)), "", "  "); err != nil {
		t.Fatalf("%v in %s", err, body)
	}
	indented.WriteByte('\n')
	testutil.Golden(t, filepath.Join("testdata", "golden", name+".json"), indented.String(), *update)
}

// threePeers is a status in which a is down and c lags.
func threePeers(address string) *api.Status {
	return &api.Status{
		Sentence: "Degraded. 2 of 3 peers up (down: a); one more failure stops the cluster.",
		State:    api.StateDegraded, SeenBy: "c", ClusterID: "0123", Version: "0.1.0",
		Leader: "b", Term: 3, Index: 57, StateHash: "00000000000000aa",
		Counts: registry.Counts{Topics: 2, Channels: 3, Producers: 1, Sessions: 1, Registrations: 4},
		Peers: []api.PeerStatus{
			{
				Name: "a", ID: "a-00000001", Role: api.RoleVoter, Health: api.HealthDown,
				Address: "10.0.0.1:4162", LastContactMS: 12_000,
				PeerSessions: api.PeerSessions{Orphans: 14, OrphansEndMS: 288_000},
				Error:        "does not answer on its peer port",
			},
			{
				Name: "b", ID: "b-00000002", Role: api.RoleLeader, Health: api.HealthOK,
				Address: "10.0.0.2:4162", HTTPAddress: address,
				Version: "0.1.0", PeerSessions: api.PeerSessions{Sessions: 1}, FreeDisk: 9 << 30,
				Security: &api.Security{Exposed: true, PeerTLS: true, CertificateEnds: 4_000_000_000},
			},
			{
				Name: "c", ID: "c-00000003", Role: api.RoleVoter, Health: api.HealthOK,
				Address: "10.0.0.3:4162", HTTPAddress: address,
				Version: "0.2.0", Lag: 900, FreeDisk: 100 << 20,
				Security: &api.Security{
					PeerTLS: true, GossipKey: true, CertificateEnds: 1_000_000_000,
					Certificates: []api.Certificate{{Setting: api.PeerCertificate, Ends: 1_000_000_000}},
				},
			},
		},
	}
}

func TestOperatorResponsesMatchGoldenFiles(t *testing.T) {
	t.Parallel()
	n := newFakeCluster(t, "a").peers[0]
	p := serve(t, n)
	n.status = threePeers(p.addr)
	n.status.Peers[1].HTTPAddress = testutil.FreeAddress(t)
	for _, test := range []struct{ name, request string }{
		{"status", "GET /v1/status"},
		{"check", "GET /v1/check"},
		{"autopilot", "GET /v1/autopilot"},
		{"remove", "DELETE /v1/peers/b"},
		{"remove_dry", "DELETE /v1/peers/b?dry_run"},
		{"transfer", "POST /v1/leader/transfer?to=c"},
		{"transfer_dry", "POST /v1/leader/transfer?to=c&dry_run"},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := p.do(test.request)
			if a.status != 200 || a.header.Get("Content-Type") != jsonType {
				t.Fatalf("%d %v %s", a.status, a.header, a.body)
			}
			golden(t, test.name, a.body, p.addr, "10.0.0.3:4161", n.status.Peers[1].HTTPAddress, "10.0.0.2:4161")
		})
	}
}

func healthy(address string) *api.Status {
	s := &api.Status{Sentence: "Healthy.", State: api.StateHealthy, SeenBy: "a", Leader: "b", Tolerance: 1}
	for _, name := range []string{"a", "b", "c"} {
		s.Peers = append(s.Peers, api.PeerStatus{
			Name: name, ID: registry.NodeID(name + "-00000001"), Role: api.RoleVoter, Health: api.HealthOK,
			Version: "0.1.0", HTTPAddress: address,
			UptimeMS: 60_000, WaitForCommit: "auto", RepairChannels: new(false), Coverage: &api.RepairCoverage{},
			Contacts: []api.PeerContact{
				{ID: "a-00000001", AgeMS: 2000}, {ID: "b-00000001"}, {ID: "c-00000001", AgeMS: 7000},
			},
			Shared: []api.SharedAddress{}, Foreign: []api.ForeignPeer{}, Serving: new(true),
			Limits: []api.LimitUse{{Of: "topics", Most: 100}}, ClockOffsetMS: new(int64(0)),
			Security: &api.Security{LocalAccess: &api.LocalAccess{}},
			DiskLow:  new(false), LogWrites: &api.LogWrites{},
		})
	}
	return s
}

func checkOf(t *testing.T, p *peer) (c api.Check) {
	t.Helper()
	a := p.do("GET /v1/check")
	if err := json.Unmarshal([]byte(a.body), &c); err != nil || a.status != 200 {
		t.Fatalf("%d %v in %s", a.status, err, a.body)
	}
	for _, f := range c.Findings {
		if !strings.HasSuffix(f.Next, f.Command) {
			t.Errorf("%q does not end with %q", f.Next, f.Command)
		}
		if _, err := os.Stat("../docs/runbooks/" + filepath.Base(f.Runbook)); f.Runbook != "" && err != nil {
			t.Error(err)
		}
	}
	return c
}

func TestCheckOfAHealthyCluster(t *testing.T) {
	t.Parallel()
	n := newFakeCluster(t, "a").peers[0]
	p := serve(t, n)
	n.status = healthy(p.addr)
	c := checkOf(t, p)
	if c.Level != api.LevelOK || c.Sentence != "Healthy." {
		t.Errorf("%+v", c)
	}
	for _, f := range c.Findings {
		if f.Level != api.LevelOK || f.What == "" {
			t.Errorf("%+v", f)
		}
	}
}

func TestCheckFindsProducersThatAnnounceLoopback(t *testing.T) {
	t.Parallel()
	n := newFakeCluster(t, "a").peers[0]
	p := serve(t, n)
	n.status = healthy(p.addr)
	n.producer(1, nsqd("127.0.0.1")) // It connects from 10.0.0.1.
	local := nsqd("localhost")
	local.RemoteAddress = "127.0.0.1:5000"
	n.producer(2, local)
	n.producer(3, nsqd("good.example"))
	var found []string
	for _, f := range checkOf(t, p).Findings {
		if f.Rule == "producers" {
			found = append(found, f.Subject)
		}
	}
	if len(found) != 1 || found[0] != "127.0.0.1:4150" {
		t.Errorf("%v", found)
	}
}

func TestCheckIsCachedExceptForAdmins(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := newFakeCluster(t, "a").peers[0]
		p := serve(t, n, on(network), func(c *httpapi.Config) {
			c.AdminCIDR, c.Tokens.Admin = nil, fixedTokens(goodToken)
		})
		n.status = healthy(p.addr)
		expiry := time.Now().Add(time.Second)
		first := checkOf(t, p)
		n.status.Sentence = "Degraded."
		time.Sleep(time.Until(expiry) - transit)
		if again := checkOf(t, p); again.Sentence != first.Sentence {
			t.Errorf("made anew within a second: %s", again.Sentence)
		}
		time.Sleep(2 * transit)
		if later := checkOf(t, p); later.Sentence != "Degraded." {
			t.Errorf("not made anew: %s", later.Sentence)
		}
		n.status.Sentence = "Repaired."
		if a := p.do("GET /v1/check", "Authorization: Bearer "+goodToken); !contains(a.body, "Repaired.") {
			t.Errorf("an admin got the cached findings: %s", a.body)
		}
	})
}

func TestStatusAndCheckAreRedactedWithoutAToken(t *testing.T) {
	t.Parallel()
	const token = "lookup-token-number-1"
	p := serveRemote(t, func(c *httpapi.Config) { c.Tokens.Lookup = fixedTokens(token) })
	p.status = healthy(p.addr)
	p.status.Peers[0].Shared = []api.SharedAddress{{Producer: "secret1:4150", First: "secret2", Second: "secret3"}}
	p.status.Peers[0].WithoutChannels = []registry.ProducerID{"secret6:4150"}
	p.status.Peers[0].Unverified = []api.UnverifiedClient{{Producer: "secret7:4150", Reason: "secret8"}}
	p.status.Gaps = []api.GapGroup{{
		NSQD: "secret9:4150", Topics: 1, First: []string{"secret10"},
		Failure: "secret11",
	}}
	p.status.Pauses = []api.PauseGroup{
		{
			NSQD: "secret12:4150", HTTPAddress: "secret12:4151", State: api.PauseStuck, Topics: 1,
			First: []string{"secret13"},
		},
	}
	for i := range 12 {
		info := nsqd("127.0.0.2") // It connects from 10.0.0.1.
		info.TCPPort, info.Hostname = 4150+i, "secret4"
		p.producer(uint64(i+1), info)
	}
	p.producer(13, nsqd("secret5"))
	p.cluster.propose(p.id, registry.SetDrain{Producer: nsqd("secret5").ID(), On: true})
	for _, path := range []string{"/v1/status", "/v1/check"} {
		if a := p.do("GET " + path); a.status != 200 || contains(a.body, "secret") || contains(a.body, "127.0.0.2") {
			t.Errorf("%s: %d %s", path, a.status, a.body)
		}
		if a := p.do("GET "+path, "Authorization: Bearer "+token); !contains(a.body, "secret1:4150") {
			t.Errorf("%s with a token: %d %s", path, a.status, a.body)
		}
	}
	var c api.Check
	if err := json.Unmarshal([]byte(p.do("GET /v1/check").body), &c); err != nil {
		t.Fatal(err)
	}
	var told []string
	for _, f := range c.Findings {
		if f.Level != api.LevelOK {
			told = append(told, f.Rule)
		}
	}
	if !slices.Equal(told, []string{"pauses", "shared", "producers", "channels", "gaps"}) ||
		!contains(c.Sentence, "1 critical, 4 warnings") {
		t.Errorf("%v in %+v", told, c)
	}
}

// countedStatus counts how often all peers are asked.
type countedStatus struct {
	*fakeNode
	asked atomic.Int64
}

func (n *countedStatus) Status(ctx context.Context) (api.Status, error) {
	n.asked.Add(1)
	return n.fakeNode.Status(ctx)
}

func TestStatusIsCachedExceptForAdmins(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := &countedStatus{fakeNode: newFakeCluster(t, "a").peers[0]}
		use := func(c *httpapi.Config) { c.Cluster, c.Tokens.Admin = n, fixedTokens(goodToken) }
		far := serve(t, n.fakeNode, on(network), use, func(c *httpapi.Config) { c.AdminCIDR = nil })
		expiry := time.Now().Add(time.Second)
		for range 10 {
			far.do("GET /v1/status")
			far.do("GET /v1/check")
		}
		time.Sleep(time.Until(expiry) - transit)
		far.do("GET /v1/status")
		if asked := n.asked.Load(); asked != 1 {
			t.Errorf("asked %d times", asked)
		}
		time.Sleep(2 * transit)
		far.do("GET /v1/status")
		if asked := n.asked.Load(); asked != 2 {
			t.Errorf("asked %d times, a second later", asked)
		}
		for range 3 {
			far.do("GET /v1/status", "Authorization: Bearer "+goodToken)
		}
		if asked := n.asked.Load(); asked != 5 {
			t.Errorf("asked %d times, for an operator too", asked)
		}
	})
}
