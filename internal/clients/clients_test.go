package clients_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
)

// cluster holds the recorders of the peers a, b and c.
type cluster struct {
	t     *testing.T
	peers [3]*clients.Recorder
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t}
	for i := range c.peers {
		c.peers[i] = clients.NewRecorder()
	}
	return c
}

// ask passes the query through JSON, as the peers do.
func (c *cluster) ask(q clients.Query) (reports []clients.Report) {
	text, err := json.Marshal(q)
	if q = (clients.Query{}); err != nil || json.Unmarshal(text, &q) != nil {
		c.t.Fatalf("%s: %v", text, err)
	}
	for i, r := range c.peers {
		reports = append(reports, r.Report(q))
		reports[i].Peer = string(rune('a' + i))
	}
	return reports
}

func consumer(address, topic string) api.ClientID {
	return api.ClientID{Kind: api.ClientConsumer, Address: address, Topic: topic}
}

// poll makes one consumer's requests at the peers, with an interval before each. An empty reason means success.
func (c *cluster) poll(reason api.RefusalReason, interval time.Duration, peers ...int) {
	for _, i := range peers {
		time.Sleep(interval)
		if reason == "" {
			c.peers[i].Record(consumer("10.0.0.1", "orders"), api.ResultFound, "")
		} else {
			c.peers[i].Record(consumer("10.0.0.1", "orders"), api.ResultRefused, reason)
		}
	}
}

func TestWhichRefusalsAreReported(t *testing.T) {
	const token, s, m = api.ReasonWrongToken, time.Second, time.Minute
	for name, test := range map[string]struct {
		run      func(*cluster)
		reported bool
	}{
		"polls one peer":           {func(c *cluster) { c.poll(token, 15*s, 0, 0, 0) }, true},
		"polls the peers in turn":  {func(c *cluster) { c.poll(token, m, 0, 1, 2, 0) }, true},
		"is between two polls":     {func(c *cluster) { c.poll(token, 2*m, 0, 0, 0); time.Sleep(3 * m) }, true},
		"was served before":        {func(c *cluster) { c.poll("", m, 0, 1); c.poll(token, m, 0, 1, 0) }, true},
		"has left the peer":        {func(c *cluster) { c.poll("", m, 1); c.poll(token, m, 0, 0, 0, 0) }, true},
		"burst":                    {func(c *cluster) { c.poll(token, s, 0, 0, 0, 0, 0, 0) }, false},
		"two attempts":             {func(c *cluster) { c.poll(token, m, 0, 0) }, false},
		"slow scan of all peers":   {func(c *cluster) { c.poll(api.ReasonAddressRange, 30*s, 0, 1, 2) }, false},
		"scan every half hour":     {func(c *cluster) { c.poll(api.ReasonAddressRange, 30*m, 0, 0, 0) }, false},
		"TCP health check":         {func(c *cluster) { c.poll(api.ReasonBadProtocol, 10*s, 0, 0, 0, 0) }, false},
		"has gone":                 {func(c *cluster) { c.poll(token, 15*s, 0, 0, 0); time.Sleep(46 * s) }, false},
		"served since":             {func(c *cluster) { c.poll(token, m, 0, 0, 0); c.poll("", s, 0) }, false},
		"served since, other peer": {func(c *cluster) { c.poll(token, m, 0, 0, 0); c.poll("", s, 1) }, false},
		"one peer of two serves it": {func(c *cluster) {
			for range 4 {
				c.poll("", m, 1)
				c.poll(token, m, 0)
			}
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				test.run(c)
				if got := clients.Summarize(c.ask); len(got.Refusals) > 0 != test.reported || got.RefusalsIncomplete {
					t.Errorf("got %+v for %+v", got, clients.Collect(clients.Query{}, c.ask).Clients)
				}
			})
		})
	}
}

func TestMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.peers[2].Record(consumer("10.0.0.2", "audit"), api.ResultFound, "")
		c.poll(api.ReasonNoToken, time.Minute, 0, 1, 0)
		time.Sleep(time.Second)
		want := api.Client{
			ClientID: consumer("10.0.0.1", "orders"), Result: api.ResultRefused, Reason: api.ReasonNoToken, Requests: 3,
			SinceMS: 121_000, LastMS: 1000, Active: true, Persistent: true,
			Peers: []string{"a", "b"}, RefusedBy: []string{"a", "b"},
		}
		if got := clients.Collect(clients.Query{}, c.ask); len(got.Clients) != 2 || !got.Complete || got.Truncated ||
			!reflect.DeepEqual(got.Clients[0], want) || got.Clients[1].Active {
			t.Errorf("got %+v", got)
		}
		for _, q := range []clients.Query{{Topic: "audit"}, {Part: "AUD"}, {Part: "0.2"}, {Result: api.ResultFound}} {
			if got := clients.Collect(q, c.ask).Clients; len(got) != 1 || got[0].Topic != "audit" {
				t.Errorf("%+v: got %+v", q, got)
			}
		}
		time.Sleep(time.Hour)
		if got := clients.Collect(clients.Query{}, c.ask); len(got.Clients) > 0 || !got.Complete {
			t.Errorf("after an hour: %+v", got)
		}
	})
}

func TestLimitDoesNotHideALaterResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.poll(api.ReasonNoToken, time.Minute, 0, 0, 0)
		c.poll("", time.Second, 1)
		c.peers[1].Record(consumer("10.0.0.2", "audit"), api.ResultFound, "")
		got := clients.Collect(clients.Query{Limit: 1}, c.ask)
		if !got.Truncated || len(got.Clients) != 1 || got.Clients[0].Result != api.ResultFound {
			t.Errorf("got %+v", got)
		}
	})
}

func TestFloodEvictsNoServedClientAndIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.poll("", time.Second, 0)
		for i := range 6000 {
			c.peers[0].Record(consumer("10.0.0.2", fmt.Sprint(i)), api.ResultUnknownTopic, "")
			c.peers[0].Record(consumer("10.0.0.3", fmt.Sprint(i)), api.ResultRefused, api.ReasonNoToken)
		}
		if got := clients.Collect(clients.Query{}, c.ask); got.Complete || !got.Truncated ||
			got.Sources[0].Coverage != api.CoverageOverflow || !clients.Summarize(c.ask).RefusalsIncomplete {
			t.Errorf("sources %+v, truncated %v", got.Sources, got.Truncated)
		}
		got := clients.Collect(clients.Query{Result: api.ResultFound}, c.ask)
		if len(got.Clients) != 1 || !got.Complete {
			t.Errorf("got %+v", got)
		}
		if time.Sleep(11 * time.Minute); clients.Summarize(c.ask).RefusalsIncomplete || c.peers[0].Refusing() {
			t.Error("a flood that has ended still affects the status")
		}
	})
}

func TestHealthCheckDoesNotHideARefusedHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		for range 3 {
			time.Sleep(15 * time.Second)
			c.peers[0].Refuse(api.ClientPeer, "10.0.0.1", api.ReasonCertificate)
			c.peers[0].Refuse(api.ClientPeer, "10.0.0.1", api.ReasonBadProtocol)
		}
		if got := clients.Summarize(c.ask).Refusals; len(got) != 1 || got[0].Reason != api.ReasonCertificate {
			t.Errorf("got %+v", got)
		}
		c.peers[0].Admit(api.ClientPeer, "10.0.0.1")
		if got := clients.Collect(clients.Query{}, c.ask).Clients; len(got) > 0 {
			t.Errorf("after it was admitted: %+v", got)
		}
	})
}

func TestForeignTextIsBounded(t *testing.T) {
	for topic, want := range map[string]string{
		"orders#ephemeral": "orders#ephemeral", "orders?token=secret": "orders?…", "a\xffb": "a\ufffd…",
		strings.Repeat("x", 5000): strings.Repeat("x", 64) + "…",
	} {
		c := newCluster(t)
		id := consumer("10.0.0.1", topic)
		id.UserAgent = strings.Repeat("€", 1000)
		c.peers[0].Record(id, api.ResultUnknownTopic, "")
		got := clients.Collect(clients.Query{Result: api.ResultUnknownTopic}, c.ask).Clients
		if len(got) != 1 || got[0].Topic != want || got[0].UserAgent != strings.Repeat("€", 21)+"?" {
			t.Errorf("%.80q: got %+v", topic, got)
		}
	}
}

// BenchmarkMemory records a million clients with distinct addresses and topics, all with the longest texts. It reports
// the memory in use halfway and at the end.
func BenchmarkMemory(b *testing.B) {
	inUse := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc) / (1 << 20)
	}
	results := []api.ClientResult{api.ResultFound, api.ResultUnknownTopic, api.ResultRefused}
	for b.Loop() {
		before, r := inUse(), clients.NewRecorder()
		for i := range 1_000_000 {
			address := netip.MustParseAddr("2001:1db8:1111:2222:3333:4444:5555:6666").As16()
			address[13], address[14], address[15] = byte(i>>16), byte(i>>8), byte(i)
			id := consumer(netip.AddrFrom16(address).String(), fmt.Sprintf("%064d", i))
			id.UserAgent = strings.Repeat("u", 500)
			if r.Record(id, results[i%len(results)], ""); i == 500_000 {
				b.ReportMetric(inUse()-before, "MiB/500k")
			}
		}
		b.ReportMetric(inUse()-before, "MiB/1M")
		runtime.KeepAlive(r)
	}
}

func TestDisallowedNSQDHostsAreThoseThatStillTry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		r := c.peers[0]
		r.Refuse(api.ClientNSQD, "192.0.2.1", api.ReasonAddressRange)
		time.Sleep(30 * time.Second)
		r.Refuse(api.ClientNSQD, "192.0.2.2", api.ReasonAddressRange)
		r.Refuse(api.ClientNSQD, "192.0.2.3", api.ReasonBadProtocol)
		r.Refuse(api.ClientHTTP, "192.0.2.4", api.ReasonAddressRange)
		time.Sleep(30 * time.Second)
		if got := r.DisallowedNSQDHosts(); len(got) != 1 || !got["192.0.2.2"] {
			t.Errorf("the hosts are %v", got)
		}
	})
}
