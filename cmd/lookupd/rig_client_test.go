package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/internal/v1"
	"github.com/lookupd/lookupd/registry"
)

// rawConn is a V1 connection that sends only what a test tells it to, and never reconnects. Peers do not take it for
// an nsqd, so it gets OK only after the commit.
type rawConn struct {
	t  *testing.T
	id registry.ProducerID

	mu   sync.Mutex // mu keeps commands from overlapping.
	conn *v1.Conn
}

// dialRaw opens a connection that has sent nothing yet.
func (c *testCluster) dialRaw(from *memnet.Host, p *testPeer) *rawConn {
	c.t.Helper()
	socket, err := from.Dial(c.t.Context(), net.Dialer{}, "tcp", p.tcpAddress())
	if err != nil {
		c.t.Fatal(err)
	}
	r := &rawConn{t: c.t, conn: v1.New(socket, testutil.Timeout)}
	c.t.Cleanup(r.close)
	return r
}

// connectRaw connects from the host with a name, announces that name with nsqd's ports, and commits some commands.
func (c *testCluster) connectRaw(name string, p *testPeer, commands ...string) *rawConn {
	c.t.Helper()
	r := c.dialRaw(c.Host(name), p)
	r.id = registry.ProducerID(name + ":4150")
	if err := r.conn.Identify(name, name, "1.3.0", 4150, 4151); err != nil {
		c.t.Fatal(err)
	}
	r.expect("OK", commands...)
	return r
}

// expect sends commands one after the other. Each response must begin with a word. Any goroutine may call it.
func (r *rawConn) expect(word string, commands ...string) {
	r.t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, command := range commands {
		if got, err := r.conn.Call(command + "\n"); err != nil || !strings.HasPrefix(got+" ", word+" ") {
			r.t.Errorf("%s of %s gets %q and the error %v, want %s", command, r.id, got, err, word)
		}
	}
}

// keepAlive sends PING as often as nsqd does, until the test ends.
func (r *rawConn) keepAlive() *rawConn {
	repeat(r.t, 15*time.Second, func() { r.expect("OK", "PING") })
	return r
}

func (r *rawConn) close() { _ = r.conn.Close() } // It may be closed already.

// repeat runs a task in the background, with a pause before each run, until stop is called or the test ends.
func repeat(t *testing.T, pause time.Duration, task func()) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			select {
			case <-time.After(pause):
				task()
			case <-ctx.Done():
				return
			}
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// pollFor fails the test unless a check passes in time. It polls less often than testutil.Eventually, whose requests
// would cost more than the peers do during a long wait.
func pollFor(t *testing.T, limit time.Duration, check func() error) {
	t.Helper()
	started := time.Now()
	for err := check(); err != nil || time.Since(started) > limit; err = check() {
		if time.Since(started) > limit {
			t.Fatalf("the wait has taken %v, want at most %v; the last error is: %v", time.Since(started), limit, err)
		}
		time.Sleep(min(limit/10, 250*time.Millisecond))
	}
}

// tryRequest sends a request without a token, and returns the status 0 if no response arrives within a second.
func (p *testPeer) tryRequest(from *memnet.Host, method, path string) (status int, body []byte) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, p.url(path), nil)
	if err != nil {
		return 0, nil
	}
	got, err := client(from).Do(request)
	if err != nil {
		return 0, nil
	}
	defer got.Body.Close()
	if body, err = io.ReadAll(got.Body); err != nil {
		return 0, nil
	}
	return got.StatusCode, body
}

// watchLookups looks up a topic at some peers in the background. A peer may refuse, but each response must have these
// nsqds, and every channel that the topic has now. stop fails the test unless there were minResponses.
func (c *testCluster) watchLookups(
	peers []*testPeer, pause time.Duration, topic string, ids ...registry.ProducerID,
) (stop func(minResponses int)) {
	channels, consumer := peers[0].lookup(topic).Channels, c.Host("consumer")
	responses, stops := make([]int, len(peers)), make([]func(), len(peers))
	for i, p := range peers {
		stops[i] = repeat(c.t, pause, func() {
			status, body := p.tryRequest(consumer, http.MethodGet, "/lookup?topic="+url.QueryEscape(topic))
			if status != http.StatusOK && status != http.StatusNotFound {
				return
			}
			responses[i]++
			var got registry.Topic
			err := json.Unmarshal(body, &got)
			if err != nil || !containsAll(producerIDs(got), ids) || !containsAll(got.Channels, channels) {
				c.t.Errorf("at %v, %s responds with %s, want %v and %v", time.Now(), p.name, body, ids, channels)
			}
		})
	}
	return func(minResponses int) {
		c.t.Helper()
		for i, stop := range stops {
			if stop(); responses[i] < minResponses {
				c.t.Errorf("%s has served %d lookups, want at least %d", peers[i].name, responses[i], minResponses)
			}
		}
	}
}

func containsAll[T comparable](all, wanted []T) bool {
	return !slices.ContainsFunc(wanted, func(item T) bool { return !slices.Contains(all, item) })
}

func producerIDs(topic registry.Topic) (ids []registry.ProducerID) {
	for _, producer := range topic.Producers {
		ids = append(ids, producer.ID())
	}
	return ids
}

// checkProducers returns an error unless each peer knows a topic, and returns exactly these nsqds for it.
func checkProducers(peers []*testPeer, topic string, ids ...registry.ProducerID) error {
	for _, p := range peers {
		got := p.request(http.MethodGet, "/lookup?topic="+url.QueryEscape(topic), "")
		if got.status != http.StatusOK {
			return fmt.Errorf("lookup of %s at %s: %d %s", topic, p.name, got.status, got.body)
		}
		listed := producerIDs(decode[registry.Topic](p.t, got.body))
		if len(listed) != len(ids) || !containsAll(listed, ids) {
			return fmt.Errorf("%s lists %v for %s, want %v", p.name, listed, topic, ids)
		}
	}
	return nil
}

// wantProducers fails the test unless checkProducers passes now.
func wantProducers(peers []*testPeer, topic string, ids ...registry.ProducerID) {
	peers[0].t.Helper()
	if err := checkProducers(peers, topic, ids...); err != nil {
		peers[0].t.Fatal(err)
	}
}

// awaitProducers waits for up to a minute until checkProducers passes.
func awaitProducers(peers []*testPeer, topic string, ids ...registry.ProducerID) {
	peers[0].t.Helper()
	pollFor(peers[0].t, time.Minute, func() error { return checkProducers(peers, topic, ids...) })
}

// wantNodes fails the test unless /nodes of each peer has exactly these nsqds, with these topics.
func wantNodes(peers []*testPeer, want map[registry.ProducerID][]string) {
	peers[0].t.Helper()
	for _, p := range peers {
		nodes := p.nodes()
		if len(nodes) != len(want) || slices.ContainsFunc(nodes, func(node registry.Node) bool {
			topics, ok := want[node.ID()]
			return !ok || !slices.Equal(node.Topics, topics)
		}) {
			p.t.Errorf("%s has the nodes %+v, want %v", p.name, nodes, want)
		}
	}
}

func (p *testPeer) nodes() []registry.Node {
	p.t.Helper()
	return fetch[struct{ Producers []registry.Node }](p, api.PathNodes).Producers
}

// sessionsOf returns the sessions of an nsqd.
func (p *testPeer) sessionsOf(id registry.ProducerID) []api.ProducerSession {
	p.t.Helper()
	page := fetch[api.ProducersPage](p, api.PathProducers+"?prefix="+url.QueryEscape(string(id)))
	if len(page.Producers) == 0 {
		return nil
	}
	return page.Producers[0].Sessions
}

// awaitSession waits until an nsqd has exactly one session, in this state and with this owner.
func (p *testPeer) awaitSession(id registry.ProducerID, state string, owner *testPeer) api.ProducerSession {
	p.t.Helper()
	var sessions []api.ProducerSession
	pollFor(p.t, time.Minute, func() error {
		sessions = p.sessionsOf(id)
		if len(sessions) != 1 || sessions[0].State != state || sessions[0].Peer != owner.name {
			return fmt.Errorf("%s has the sessions %+v, want one that is %s at %s", id, sessions, state, owner.name)
		}
		return nil
	})
	return sessions[0]
}

// awaitCheckText waits until the response to /v1/check has all these texts.
func (p *testPeer) awaitCheckText(texts ...string) {
	p.t.Helper()
	pollFor(p.t, time.Minute, func() error {
		body := p.must(http.MethodGet, api.PathCheck, "")
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(body, text) }) {
			return fmt.Errorf("the check of %s lacks one of %q: %s", p.name, texts, body)
		}
		return nil
	})
}

// awaitRule waits until the most severe finding of a rule has a level and a text, and returns it.
func (p *testPeer) awaitRule(rule string, level api.Level, text string) (found api.Finding) {
	p.t.Helper()
	pollFor(p.t, time.Minute, func() error {
		findings := fetch[api.Check](p, api.PathCheck).Findings
		found = findings[slices.IndexFunc(findings, func(f api.Finding) bool { return f.Rule == rule })]
		if found.Level != level || !strings.Contains(found.What, text) {
			return fmt.Errorf("the check of %s finds %+v, want %s: %s", p.name, found, level, text)
		}
		return nil
	})
	return found
}

// awaitSameState waits until some peers have applied the same index. Their hashes must then be equal.
func awaitSameState(peers []*testPeer) (first api.Status) {
	t := peers[0].t
	t.Helper()
	pollFor(t, time.Minute, func() error {
		first = peers[0].status()
		for _, p := range peers[1:] {
			s := p.status()
			if s.Index != first.Index || s.StateHash == "" || first.StateHash == "" {
				return fmt.Errorf("%s is at index %d, and %s at %d", p.name, s.Index, first.SeenBy, first.Index)
			}
			if s.StateHash != first.StateHash {
				t.Fatalf("the states of %s and %s differ at index %d", p.name, first.SeenBy, s.Index)
			}
		}
		return nil
	})
	return first
}

// othersThan returns the peers of the cluster without some of them.
func (c *testCluster) othersThan(these ...*testPeer) []*testPeer {
	return slices.DeleteFunc(slices.Clone(c.peers), func(p *testPeer) bool { return slices.Contains(these, p) })
}

// cutFromPeers cuts a peer off from the other peers, but not from its clients.
func (c *testCluster) cutFromPeers(p *testPeer) {
	for _, other := range c.othersThan(p) {
		c.CutLinks(p.Host, other.Host)
	}
}
