package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// next returns the next message of an event stream.
func (c *client) next() string {
	c.t.Helper()
	var message strings.Builder
	for {
		line, err := c.in.ReadString('\n')
		if err != nil {
			c.t.Fatalf("%v after %q", err, message.String())
		}
		line = strings.TrimRight(line, "\r\n")
		switch {
		case line == "" && strings.Contains(message.String(), "id: "):
			return strings.TrimSuffix(message.String(), "\n")
		case strings.HasPrefix(line, "event: "), strings.HasPrefix(line, "id: "), strings.HasPrefix(line, "data: "):
			message.WriteString(line + "\n")
		}
	}
}

func (c *client) wantNext(want string) {
	c.t.Helper()
	if got := c.next(); got != want {
		c.t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestEventsAreFilteredAndResumable(t *testing.T) {
	t.Parallel()
	c := newFakeCluster(t, "a", "b")
	a, b := serve(t, c.peers[0]), serve(t, c.peers[1])
	a.producer(1, nsqd("one"), [2]string{"t"})
	all, some := a.client(t), a.client(t)
	all.ask("/v1/events")
	some.ask("/v1/events?topic=u&topic=v")
	for _, stream := range []*client{all, some} {
		stream.wantNext("id: 1\ndata: {\"index\":1,\"changes\":[]}")
	}
	c.propose(b.id, registry.CreateChannel{Topic: "u", Channel: "c"}, registry.DeleteTopic{Topic: "t"})
	c.propose(b.id, registry.DeleteTopic{Topic: "u"})
	const deleted = "id: 3\ndata: " +
		"{\"index\":3,\"changes\":[{\"kind\":\"topic_deleted\",\"topic\":\"u\",\"peer\":\"b\"}]}"
	const created = `{"kind":"topic_created","topic":"u","peer":"b"},` +
		`{"kind":"channel_created","topic":"u","channel":"c","peer":"b"}`
	all.wantNext(`id: 2` + "\n" + `data: {"index":2,"changes":[` + created +
		`,{"kind":"topic_deleted","topic":"t","peer":"b"}]}`)
	all.wantNext(deleted)
	some.wantNext("id: 2\ndata: {\"index\":2,\"changes\":[" + created + "]}")
	some.wantNext(deleted)

	again := b.client(t) // This client resumes at another peer.
	again.ask("/v1/events?since=1", "Last-Event-ID: 2")
	again.wantNext("id: 2\ndata: {\"index\":2,\"changes\":[]}")
	again.wantNext(deleted)
	foreign := b.client(t)
	foreign.ask("/v1/events?since=77")
	foreign.wantNext("event: reset\nid: 3\ndata: {\"index\":3,\"changes\":[]}")
	if a := a.do("GET /v1/events?since=yesterday"); a.status != 400 || !strings.Contains(a.body, "INVALID_ARG_INDEX") {
		t.Errorf("%d %s", a.status, a.body)
	}
}

func TestFilteredEventStreamSendsBookmarks(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveOne(t, on(network))
		stream := p.client(t)
		stream.ask("/v1/events?topic=quiet")
		const bookmark = "id: %[1]d\ndata: {\"index\":%[1]d,\"changes\":[]}"
		stream.wantNext(fmt.Sprintf(bookmark, 0))
		var index uint64
		for _, otherChanges := range []int{14, 0, 14} { // They must not delay the bookmark.
			began := time.Now()
			for range otherChanges {
				time.Sleep(time.Second)
				_, index = p.cluster.propose(p.id, registry.CreateTopic{Topic: fmt.Sprint("t", index)})
			}
			stream.wantNext(fmt.Sprintf(bookmark, index))
			wantElapsed(t, began, 15*time.Second)
		}
	})
}

func TestHeadOfEventsDoesNotStream(t *testing.T) {
	t.Parallel()
	if a := serveOne(t).do("HEAD /v1/events"); a.status != 200 || a.header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("%d %v", a.status, a.header)
	}
}

func TestStreamsDisableProxyBuffering(t *testing.T) {
	t.Parallel()
	p := serveOne(t, withProcess(newFakeProcess()))
	for _, call := range []string{"HEAD /v1/events", "GET /lookup?topic=t&wait=1ms&index=0", "GET /v1/logs"} {
		if a := p.do(call); a.header.Get("X-Accel-Buffering") != "no" {
			t.Errorf("%s: %d %v", call, a.status, a.header)
		}
	}
}

func TestOnlyStaleEventStreamsSurviveTheLossOfTheQuorum(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveOne(t, on(network), func(c *httpapi.Config) { c.OnNoQuorumStale = true })
		stale := p.client(t)
		stale.ask("/v1/events?consistency=stale")
		stale.next()
		conn := p.dial()
		defer conn.Close()
		fmt.Fprint(conn, "GET /v1/events HTTP/1.1\r\nHost: a\r\n\r\n")
		stream, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || stream.StatusCode != http.StatusOK {
			t.Fatal(stream, err)
		}
		lost := time.Now()
		p.loseQuorum(time.Minute)
		if _, err := io.Copy(io.Discard, stream.Body); err != nil {
			t.Errorf("the stream did not end: %v", err)
		}
		wantElapsed(t, lost, time.Second)
		if a := p.do("GET /v1/events"); a.status != http.StatusServiceUnavailable {
			t.Errorf("a new stream got status %d", a.status)
		}
		p.cluster.propose(p.id, registry.CreateTopic{Topic: "t"})
		if message := stale.next(); !strings.Contains(message, "topic_created") {
			t.Errorf("the stale stream got %s", message)
		}
	})
}

func TestEventStreamEndsWhenItsTokenIsRevoked(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ idle, admin, stale bool }{
		"lookup token": {}, "idle": {idle: true}, "admin token": {admin: true}, "stale": {stale: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			memnet.Run(t, func(t *testing.T, network *memnet.Network) {
				tokens := newTokenSet(revokedToken)
				p := serveRemote(t, on(network), func(c *httpapi.Config) {
					c.Tokens.Lookup = tokens.current
					if test.admin {
						c.Tokens = httpapi.Tokens{Admin: tokens.current, Lookup: fixedTokens(goodToken)}
					}
				})
				target := "/v1/events"
				if test.stale {
					target += "?consistency=stale"
				}
				stream := p.client(t)
				stream.ask(target, bearer(revokedToken), "Connection: close")
				stream.next()
				defer wantWithin(t, time.Now(), time.Second+transit)
				tokens.replace(goodToken)
				if !test.idle {
					p.cluster.propose(p.id, registry.CreateTopic{Topic: "secret"})
				}
				if rest, err := io.ReadAll(stream.in); err != nil || contains(string(rest), "secret") {
					t.Errorf("got %.200q (%v), want the end of the stream", rest, err)
				}
			})
		})
	}
}

func TestEventStreamSurvivesARotation(t *testing.T) {
	t.Parallel()
	tokens := newTokenSet(revokedToken, goodToken)
	p := serveRemote(t, func(c *httpapi.Config) { c.Tokens.Lookup = tokens.current })
	stream := p.client(t)
	stream.ask("/v1/events", bearer(goodToken))
	stream.next()
	tokens.replace(goodToken)
	p.cluster.propose(p.id, registry.CreateTopic{Topic: "orders"})
	if message := stream.next(); !contains(message, "orders") {
		t.Errorf("got %s, want the creation of orders", message)
	}
}

func TestSnapshotResetsEventStreamsAndEndsLongPolls(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network))
		stream, early, late := p.client(t), p.client(t), p.client(t)
		stream.ask("/v1/events")
		stream.next()
		const poll = "/lookup?topic=t&index=1&wait=1m"
		early.ask(poll)
		testutil.Eventually(t, waiting(2))

		snapshot, _, err := serveSeeded(t, on(network)).fsm.Save()
		if err != nil {
			t.Fatal(err)
		}
		defer snapshot.Close()
		if err := p.fsm.Restore(snapshot); err != nil {
			t.Fatal(err)
		}
		defer wantWithin(t, time.Now(), time.Second)
		stream.wantNext("event: reset\nid: 4\ndata: {\"index\":4,\"changes\":[]}")
		late.ask(poll)
		for _, c := range []*client{early, late} {
			if _, body, _ := c.answer(); !contains(body, `"n1"`) {
				t.Errorf("got %s, want the snapshot's nsqds", body)
			}
		}
	})
}
