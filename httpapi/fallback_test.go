package httpapi_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/registry"
)

func withFallback(c *httpapi.Config) { c.OnNoQuorumStale, c.Local = true, localNSQD{} }

func (a answer) isStale() bool { return a.header.Get(api.HeaderStale) != "" }

// noNSQDs is a peer without connections.
type noNSQDs struct{ localNSQD }

func (noNSQDs) All() map[registry.ProducerID]fallback.NSQD { return nil }

func (noNSQDs) Topic(string, []registry.ProducerID) []fallback.TopicNSQD { return nil }

func TestRestartedPeerFallsBackOnlyWithEvidenceAndWithoutALeader(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		local         fallback.Source
		leader, query string
		err           error
		fallsBack     bool
	}{
		"with an nsqd":     {local: localNSQD{}, err: cluster.ErrNotReady, fallsBack: true},
		"without an nsqd":  {local: noNSQDs{}, err: cluster.ErrNotReady},
		"without a source": {err: cluster.ErrNotReady},
		"with a leader":    {local: localNSQD{}, err: cluster.ErrNotReady, leader: "b"},
		"linearizable":     {local: localNSQD{}, err: cluster.ErrNotReady, query: "&consistency=linearizable"},
		"unknown network":  {local: localNSQD{}, err: cluster.ErrNotReady, query: "&network=newer"},
		"stopping":         {local: localNSQD{}, err: cluster.ErrStopped},
	} {
		n := newFakeCluster(t, "a").peers[0]
		n.fail = test.err
		n.setLeader(test.leader)
		p := serve(t, n, func(c *httpapi.Config) { c.OnNoQuorumStale, c.Local = true, test.local })
		for _, route := range []string{"GET /lookup", "GET /topics", "GET /nodes", "GET /v1/nsqds", "HEAD /v1/watch"} {
			a := p.do(route + "?topic=t" + test.query)
			if a.isStale() != test.fallsBack || (a.status == 503) == test.fallsBack {
				t.Errorf("%s, %s: got %d %v", name, route, a.status, a.header)
			}
		}
		if a := p.do("HEAD /v1/watch?topic=unknown"); a.status != 503 {
			t.Errorf("%s: a watch of an unknown topic got %d, want 503", name, a.status)
		}
	}
}

// The log index is the same before, during and after the outage.
func TestFallbackAndCurrentResponsesAreNeverMixedUp(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, _ := waitingPeer(t, on(network), failsFast, withFallback)
		wantFallback := func(want bool) {
			t.Helper()
			for _, path := range []string{"/lookup?topic=t", "/nodes", "/v1/nsqds"} {
				if a := p.do("GET " + path); a.isStale() != want || contains(a.body, `"local"`) != want {
					t.Errorf("%s: got %s %v, want a fallback response: %t", path, a.body, a.header, want)
				}
			}
		}
		w := p.watch(t, "topic=t")
		w.want("list", `{"nsqds":[{"address":"one:4150"}]}`)
		wantFallback(false)
		p.loseQuorum(time.Minute)
		wantFallback(true)
		w.want("change", `{"updated":[{"address":"local:4150"}],"stale":true}`)
		p.lost.Store(0)
		wantFallback(false)
		w.want("change", `{"removed":["local:4150"]}`)
	})
}

func TestFallbackHonorsATombstoneForItsLifetime(t *testing.T) {
	t.Parallel()
	p, _ := waitingPeer(t, failsFast, withFallback, func(c *httpapi.Config) { c.TombstoneLifetime = time.Minute })
	p.cluster.propose(p.id, registry.Tombstone{Topic: "t", Node: "one:4151"})
	for outage, listed := range map[time.Duration]bool{time.Second: false, time.Hour: true} {
		p.loseQuorum(outage)
		if a := p.do("GET /lookup?topic=t"); contains(a.body, `"one"`) != listed {
			t.Errorf("after %v without a quorum: got %d %s", outage, a.status, a.body)
		}
	}
}

// queuedChannel is a session manager with a REGISTER that is not committed yet.
type queuedChannel struct {
	localNSQD
	pings
	requests chan string
}

func (queuedChannel) WaitingChannels(string) []string { return []string{"queued"} }

func (q queuedChannel) ChannelsAsked(topic string, _ netip.Addr) { q.requests <- topic }

func TestChannelsWithAQueuedRegisterAreMarkedStale(t *testing.T) {
	t.Parallel()
	sessions := queuedChannel{requests: make(chan string, 2)}
	p := serveOne(t, func(c *httpapi.Config) { c.Local, c.Sessions = sessions, sessions })
	for query, want := range map[string]bool{"": true, "&consistency=linearizable": false} {
		if a := p.do("GET /channels?topic=t" + query); contains(a.body, "queued") != want || a.isStale() != want {
			t.Errorf("%q: got %s %v", query, a.body, a.header)
		}
	}
	if n := len(sessions.requests); n != 2 {
		t.Errorf("the sessions were notified of %d requests, want 2", n)
	}
}
