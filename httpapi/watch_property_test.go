package httpapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Peer a applies each command. Peer b gets the same changes only through snapshots. Without outages, watchers cannot
// wait for a heartbeat, which shows that every change of a list has an event that makes its stream send it at once.
func TestWatchedListsEqualFreshLookups(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	effective := map[string]bool{}
	t.Cleanup(func() { wantEveryKindOfCommand(t, effective) })
	for seed, outage := range []string{"none", "none", "error", "fallback"} {
		t.Run(fmt.Sprintf("seed %d, outages: %s", seed, outage), func(t *testing.T) {
			t.Parallel()
			var kinds map[string]bool
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				kinds = checkWatches(t, network, rand.New(rand.NewPCG(uint64(seed), 0)), outage)
			})
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(effective, kinds)
		})
	}
}

// checkWatches returns the kinds of the commands that have changed the registry.
func checkWatches(t *testing.T, network *memnet.Network, random *rand.Rand, outage string) map[string]bool {
	const steps, snapshotInterval, outageInterval, reconnectInterval = 500, 20, 25, 10
	c := newFakeCluster(t, "a", "b")
	a, b := c.peers[0], c.peers[1]
	c.setPaused(b, true)
	configure := func(cfg *httpapi.Config) {
		failsFast(cfg)
		cfg.OnNoQuorumStale, cfg.Local = outage == "fallback", localNSQD{}
	}
	timeout := testutil.Timeout
	if outage == "none" {
		timeout = 40 * time.Millisecond // The streams of such short lists pause for 25 ms.
	}
	atA := newMirrors(t, serve(t, a, on(network), configure), configure, timeout)
	atB := newMirrors(t, serve(t, b, on(network), configure), configure, timeout)
	effective := map[string]bool{}
	for step := range steps {
		origin := c.peers[random.IntN(2)].id
		var command registry.Command
		inView(t, a, func(v *store.View) { command = randomCommand(random, v, origin) })
		if results, index := c.propose(origin, command); results[0] == registry.ResultChanged {
			effective[commandKind(t, c.log[index-1].Data)] = true
		}
		if step%snapshotInterval == 0 {
			installSnapshot(t, a, b)
			atB.compare(fmt.Sprintf("step %d, after a snapshot", step))
		}
		if step%reconnectInterval == 0 {
			atA.all[step/reconnectInterval%len(atA.all)].disconnect()
		}
		atA.compare(fmt.Sprintf("step %d, after %#v", step, command))
		if outage != "none" && step%outageInterval == 0 {
			a.loseQuorum(time.Millisecond)
			atA.compare(fmt.Sprintf("step %d, without a quorum", step))
			a.lost.Store(0)
			atA.compare(fmt.Sprintf("step %d, with a quorum again", step))
		}
	}
	return effective
}

// failsFast makes a peer without a quorum refuse reads at once, as a real one does after a while.
func failsFast(cfg *httpapi.Config) { cfg.Cluster = failFastNode{cfg.Cluster.(*fakeNode)} }

type failFastNode struct{ *fakeNode }

func (n failFastNode) Await(ctx context.Context, c cluster.Consistency) (cluster.ReadInfo, error) {
	if c == cluster.Linearizable && n.UnavailableFor() > 0 {
		return cluster.ReadInfo{}, cluster.ErrNoQuorum
	}
	return n.fakeNode.Await(ctx, c)
}

// localNSQD is a peer's connection to an nsqd that has the topic t. Only fallback responses show it.
type localNSQD struct{}

func (localNSQD) WaitingChannels(string) []string { return nil }

func (localNSQD) All() map[registry.ProducerID]fallback.NSQD {
	info := nsqd("local")
	return map[registry.ProducerID]fallback.NSQD{info.ID(): {Info: info, Topics: map[string][]string{"t": nil}}}
}

func (localNSQD) Topic(topic string, also []registry.ProducerID) (nsqds []fallback.TopicNSQD) {
	if info := nsqd("local"); topic == "t" {
		nsqds = append(nsqds, fallback.TopicNSQD{ID: info.ID(), Info: info, Declared: true})
	}
	for _, id := range also {
		nsqds = append(nsqds, fallback.TopicNSQD{ID: id})
	}
	return nsqds
}

// clientView is what a client knows after a lookup, or from a watch.
type clientView struct {
	status int
	stale  bool
	// draining has an entry for each listed address.
	draining map[string]bool
}

func (v clientView) equal(other clientView) bool {
	return v.status == other.status && v.stale == other.stale && maps.Equal(v.draining, other.draining)
}

// mirrors holds a watcher of each topic and of the publishers' list, in each network.
type mirrors struct {
	t         *testing.T
	peer      *peer
	configure func(*httpapi.Config)
	timeout   time.Duration // timeout is how long the watchers may lag behind.
	all       []*mirror
}

func newMirrors(t *testing.T, p *peer, configure func(*httpapi.Config), timeout time.Duration) *mirrors {
	ms := &mirrors{t: t, peer: p, configure: configure, timeout: timeout}
	for _, network := range propertyNetworks {
		ms.all = append(ms.all, &mirror{query: url.Values{"network": {network}, "publisher": {""}}})
		for _, topic := range propertyTopics {
			ms.all = append(ms.all, &mirror{query: url.Values{"network": {network}, "topic": {topic}}})
		}
	}
	return ms
}

// compare fails unless every watcher arrives at what a lookup from a new server returns.
func (ms *mirrors) compare(when string) {
	ms.t.Helper()
	cfg := httpapi.DefaultConfig()
	cfg.Cluster, cfg.Sessions = ms.peer.fakeNode, pings{}
	ms.configure(&cfg)
	fresh, deadline := httpapi.New(cfg).Handler(), time.Now().Add(ms.timeout)
	for _, m := range ms.all {
		want := freshLookup(ms.t, fresh, m.query)
		for !m.view.equal(want) {
			if err := m.advance(ms.t, ms.peer, deadline); err != nil || time.Now().After(deadline) {
				ms.t.Fatalf("%s: the watch of %v differs from a lookup (%v):\n got %+v\nwant %+v",
					when, m.query, err, m.view, want)
			}
		}
	}
}

func freshLookup(t *testing.T, server http.Handler, query url.Values) clientView {
	t.Helper()
	path := api.PathNSQDs
	if query.Has("topic") {
		path = api.PathLookup
	}
	response, request := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path+"?"+query.Encode(), nil)
	request.RemoteAddr = "127.0.0.1:1" // The watchers have this address too.
	server.ServeHTTP(response, request)
	if response.Code != http.StatusOK && response.Code != http.StatusNotFound {
		return clientView{status: response.Code}
	}
	var body struct{ Producers, NSQDs []registry.NSQD }
	if err := json.Unmarshal(response.Body.Bytes(), &body); err != nil {
		t.Fatal(err)
	}
	view := clientView{http.StatusOK, response.Header().Get(api.HeaderStale) != "", map[string]bool{}}
	for _, n := range append(body.Producers, body.NSQDs...) {
		othersDraining, isShared := view.draining[string(n.ProducerInfo.ID())]
		view.draining[string(n.ProducerInfo.ID())] = n.Draining && (othersDraining || !isShared)
	}
	return view
}

// mirror keeps a list from the messages of a watch, as docs/discovery.md tells clients to.
type mirror struct {
	query  url.Values
	stream *watcher // stream is nil while there is no connection.
	view   clientView
}

func (m *mirror) disconnect() {
	if m.stream != nil {
		_ = m.stream.conn.Close()
	}
	m.stream, m.view = nil, clientView{}
}

// advance connects if necessary, and applies one message.
func (m *mirror) advance(t *testing.T, p *peer, deadline time.Time) error {
	if m.stream == nil {
		m.stream = p.watch(t, m.query.Encode())
	}
	if status := m.stream.response.StatusCode; status != http.StatusOK {
		m.disconnect()
		m.view.status = status
		return nil
	}
	if err := m.stream.conn.SetDeadline(deadline); err != nil {
		return err
	}
	event, data, err := m.stream.next()
	if errors.Is(err, io.EOF) {
		m.disconnect()
		return nil
	}
	if err != nil || event == api.WatchEventHeartbeat {
		return err
	}
	var message struct {
		api.WatchChange
		NSQDs []api.WatchedNSQD
	}
	if err := json.Unmarshal([]byte(data), &message); err != nil {
		return err
	}
	if event == api.WatchEventList {
		m.view = clientView{status: http.StatusOK, draining: map[string]bool{}}
	}
	m.view.stale = message.Stale
	for _, n := range append(message.NSQDs, message.Updated...) {
		m.view.draining[n.Address] = n.Draining
	}
	for _, address := range message.Removed {
		delete(m.view.draining, address)
	}
	return nil
}
