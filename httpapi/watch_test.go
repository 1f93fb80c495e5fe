package httpapi_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// watcher is a client of /v1/watch that reads only when a test tells it to.
type watcher struct {
	t        *testing.T
	conn     net.Conn
	response *http.Response
	body     *bufio.Reader
}

func (p *peer) watch(t *testing.T, query string, headers ...string) *watcher {
	t.Helper()
	conn := p.dial()
	t.Cleanup(func() { _ = conn.Close() })
	c := &client{t: t, conn: conn, in: bufio.NewReader(conn)}
	c.ask(api.PathWatch+"?"+query, headers...)
	response, err := http.ReadResponse(c.in, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &watcher{t: t, conn: conn, response: response, body: bufio.NewReader(response.Body)}
}

// next returns the name and data of the next event, or io.EOF at the end of the stream.
func (w *watcher) next() (event, data string, err error) {
	for {
		line, err := w.body.ReadString('\n')
		if err != nil {
			return "", "", err
		}
		switch field, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); field {
		case "event":
			event = value
		case "data":
			data = value
		case "":
			return event, data, nil
		default:
			return "", "", fmt.Errorf("unexpected line %q", line)
		}
	}
}

// want checks the next event that is not a heartbeat.
func (w *watcher) want(wantEvent, wantData string) {
	w.t.Helper()
	event, data, err := w.next()
	for err == nil && event == api.WatchEventHeartbeat {
		event, data, err = w.next()
	}
	if err != nil || event != wantEvent || data != wantData {
		w.t.Fatalf("got %s %s (%v), want %s %s", event, data, err, wantEvent, wantData)
	}
}

// wantEnd checks that only heartbeats precede the end of the stream.
func (w *watcher) wantEnd() {
	w.t.Helper()
	event, data, err := w.next()
	for err == nil && event == api.WatchEventHeartbeat {
		event, data, err = w.next()
	}
	if !errors.Is(err, io.EOF) {
		w.t.Fatalf("got %s %s (%v), want the end of the stream", event, data, err)
	}
}

// wantNoHeartbeatYet fails if a watch can have had a heartbeat, whose refresh of the list would make up for a missed
// event.
func wantNoHeartbeatYet(t *testing.T, since time.Time) {
	t.Helper()
	wantWithin(t, since, time.Second)
}

func TestWatchSendsTheListAndThenOnlyChanges(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network))
		defer wantNoHeartbeatYet(t, time.Now())
		consumer, publisher := p.watch(t, "topic=t"), p.watch(t, "publisher")
		header := consumer.response.Header
		if header.Get("Content-Type") != "text/event-stream" || header.Get("X-Accel-Buffering") != "no" ||
			header.Get(api.HeaderIndex) != "1" {
			t.Errorf("got the headers %v", header)
		}
		if encoding := consumer.response.TransferEncoding; len(encoding) > 0 {
			t.Errorf("got the transfer encoding %v, which HAProxy would delay", encoding)
		}
		consumer.want("list", `{"nsqds":[{"address":"one:4150"}]}`)
		publisher.want("list", `{"nsqds":[{"address":"one:4150","http_port":4151}]}`)

		two := nsqd("two")
		two.TopologyZone = "a"
		p.producer(2, two, [2]string{"t"})
		consumer.want("change", `{"updated":[{"address":"two:4150"}]}`)
		publisher.want("change", `{"updated":[{"address":"two:4150","http_port":4151,"zone":"a"}]}`)

		p.cluster.propose(p.id, registry.CreateChannel{Topic: "t", Channel: "c"})
		p.cluster.propose(p.id, registry.SetDrain{Producer: "one:4150", On: true})
		publisher.want("change", `{"updated":[{"address":"one:4150","http_port":4151,"draining":true}]}`)
		p.cluster.propose(p.id, registry.Tombstone{Topic: "t", Node: "two:4151"})
		consumer.want("change", `{"removed":["two:4150"]}`)

		testutil.Eventually(t, waiting(2))
		_, _ = consumer.conn.Close(), publisher.conn.Close()
		testutil.Eventually(t, waiting(0))
	})
}

func TestIdleWatchGetsHeartbeats(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		w := serveOne(t, on(network)).watch(t, "topic=unknown")
		w.want("list", `{"nsqds":[]}`)
		for range 3 {
			began := time.Now()
			if event, data, err := w.next(); event != "heartbeat" || data != "{}" {
				t.Fatalf("got %s %s (%v)", event, data, err)
			}
			wantElapsed(t, began, time.Second)
		}
	})
}

// The stream that a new watcher joins may be pausing, with a list from before the last write.
func TestFirstListOfAWatchIsLinearizable(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		c := newFakeCluster(t, "a", "b")
		a, b := c.peers[0], serve(t, c.peers[1], on(network))
		defer wantNoHeartbeatYet(t, time.Now())
		b.watch(t, "topic=t").want("list", `{"nsqds":[]}`)
		var listed []string
		for i := range uint64(9) {
			c.setPaused(b.fakeNode, true)
			a.producer(i+1, nsqd(fmt.Sprint("n", i)), [2]string{"t"})
			resume := time.AfterFunc(5*time.Millisecond, func() { c.setPaused(b.fakeNode, false) })
			defer resume.Stop() // After a failure, the timer must not use the closed cluster.
			listed = append(listed, fmt.Sprintf(`{"address":"n%d:4150"}`, i))
			b.watch(t, "topic=t").want("list", `{"nsqds":[`+strings.Join(listed, ",")+`]}`)
			resume.Stop()
		}
	})
}

func TestInvalidWatchesAreRefused(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network), oneLongPoll)
		wantError := func(query string, status int, code string) {
			t.Helper()
			a := p.do("GET " + api.PathWatch + "?" + query)
			var e api.Error
			if err := json.Unmarshal([]byte(a.body), &e); err != nil || a.status != status || e.Code != code {
				t.Errorf("%s: got %d %s, want %d %s", query, a.status, a.body, status, code)
			}
		}
		wantError("topic=", 400, api.CodeInvalidArgTopic)
		wantError("topic=a%20b", 400, api.CodeInvalidArgTopic)
		wantError("topic=t&topic=u", 400, api.CodeInvalidRequest)
		wantError("topic=t&publisher", 400, api.CodeInvalidRequest)
		wantError("publisher=maybe", 400, api.CodeInvalidRequest)
		wantError("topics=t", 400, api.CodeMissingArgTopic)
		wantError("topic=t&consistency=some", 400, api.CodeInvalidArgConsistency)
		wantError("topic=t&network=none", 400, api.CodeUnknownNetwork)
		if a := p.do("HEAD /v1/watch?publisher"); a.status != http.StatusOK {
			t.Errorf("HEAD: got %d", a.status)
		}
		testutil.Eventually(t, waiting(0))
		p.watch(t, "topic=other").want("list", `{"nsqds":[]}`)
		wantError("topic=t", 429, api.CodeTooManyWaits)
	})
}

func TestWatchWithoutQuorumActsLikeALookup(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		const list = `{"nsqds":[{"address":"one:4150"}]`
		for _, fallsBack := range []bool{false, true} {
			p, _ := waitingPeer(t, on(network), failsFast, func(c *httpapi.Config) { c.OnNoQuorumStale = fallsBack })
			plain := p.watch(t, "topic=t")
			strict, stale := p.watch(t, "topic=t&consistency=linearizable"), p.watch(t, "topic=t&consistency=stale")
			plain.want("list", list+"}")
			strict.want("list", list+"}")
			stale.want("list", list+`,"stale":true}`)

			p.loseQuorum(time.Minute)
			strict.wantEnd()
			if fallsBack {
				plain.want("change", `{"stale":true}`)
				p.watch(t, "topic=t").want("list", list+`,"stale":true}`)
			} else {
				plain.wantEnd()
				if a := p.do("GET /v1/watch?topic=t"); a.status != 503 || !strings.Contains(a.body, api.CodeNoQuorum) {
					t.Errorf("a new watch got %d %s", a.status, a.body)
				}
			}

			p.lost.Store(0)
			if fallsBack {
				plain.want("change", `{}`)
			}
			p.cluster.propose(p.id, registry.DeleteTopic{Topic: "t"})
			stale.want("change", `{"removed":["one:4150"],"stale":true}`)
		}
	})
}

func TestWatchEndsWhenItsClientMovesToAnotherNetwork(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, _ := waitingPeer(t, on(network))
		defer wantNoHeartbeatYet(t, time.Now())
		w := p.watch(t, "topic=t")
		w.want("list", `{"nsqds":[{"address":"one:4150"}]}`)
		p.cluster.propose(p.id, registry.SetAddress{NSQD: "one:4150", Network: "127.0.0.0/8", Host: "gateway"})
		w.wantEnd()
		p.watch(t, "topic=t").want("list", `{"nsqds":[{"address":"gateway:4150"}]}`)
	})
}

func TestWatchEndsWhenItsTokenIsRevoked(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		tokens := newTokenSet("0123456789abcdef")
		p := serveRemote(t, on(network), func(c *httpapi.Config) { c.Tokens.Lookup = tokens.current })
		if a := p.do("GET /v1/watch?topic=t"); a.status != http.StatusUnauthorized {
			t.Errorf("a watch without a token got %d", a.status)
		}
		w := p.watch(t, "topic=t", "Authorization: Bearer 0123456789abcdef")
		w.want("list", `{"nsqds":[]}`)
		tokens.replace("fedcba9876543210")
		revoked := time.Now()
		w.wantEnd()
		wantElapsed(t, revoked, time.Second)
	})
}

func TestOpenWatchesAreRecordedAsClients(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		recorder := clients.NewRecorder()
		p, _ := waitingPeer(t, on(network), func(c *httpapi.Config) { c.Clients = recorder })
		for _, query := range []string{"topic=t", "topic=later", "publisher", "topic=far&network=none"} {
			p.watch(t, query)
		}
		others := []string{"consumer t found", "http served", "consumer far refused bad_request"}
		wantClients(t, recorder, append(others, "consumer later unknown_topic")...)
		p.cluster.propose(p.id, registry.CreateTopic{Topic: "later"})
		wantClients(t, recorder, append(others, "consumer later found")...)
	})
}

// stalledWriter is the response to a client that never reads, once the socket's buffers are full.
type stalledWriter struct {
	header  http.Header
	resume  chan struct{}
	written int
}

func (w *stalledWriter) Header() http.Header { return w.header }
func (w *stalledWriter) WriteHeader(int)     {}
func (w *stalledWriter) Flush()              {}

func (w *stalledWriter) Write(b []byte) (int, error) {
	<-w.resume
	w.written++
	return len(b), nil
}

func TestWatcherThatNeverReadsIsDroppedAndDelaysNobody(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p, waiting := waitingPeer(t, on(network))
		stalled, ended := &stalledWriter{header: http.Header{}, resume: make(chan struct{})}, make(chan struct{})
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/watch?topic=t", nil)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			defer close(ended)
			p.server.Handler().ServeHTTP(stalled, request)
		}()
		testutil.Eventually(t, waiting(1))

		other := p.watch(t, "topic=t")
		other.want("list", `{"nsqds":[{"address":"one:4150"}]}`)
		for i := range uint64(httpapi.MaxQueuedMessages + 8) {
			p.producer(i+2, nsqd(fmt.Sprint("n", i)), [2]string{"t"})
			other.want("change", fmt.Sprintf(`{"updated":[{"address":"n%d:4150"}]}`, i))
		}
		close(stalled.resume)
		testutil.Receive(t, ended, "the server to drop the watcher that fell behind")
		if stalled.written > httpapi.MaxQueuedMessages+1 {
			t.Errorf("%d messages were kept for it", stalled.written)
		}
	})
}

func TestPausedWatchGetsHeartbeatsAndThenOneChange(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		p := serveOne(t, on(network))
		w := p.watch(t, "topic=t")
		w.want("list", `{"nsqds":[]}`)
		var fleet []registry.Command
		for i := range uint64(2000) { // So many nsqds make the stream pause for the longest time.
			id, info := registry.SessionID{Node: p.id, Epoch: 1, Seq: i + 1}, nsqd(fmt.Sprint("n", i))
			fleet = append(fleet,
				registry.OpenSession{Session: id, Producer: info},
				registry.Register{Session: id, Producer: info.ID(), Topic: "t"})
		}
		p.server.ExhaustWatchBudget()
		p.cluster.propose(p.id, fleet...)
		for event := ""; event != api.WatchEventChange; {
			var err error
			if event, _, err = w.next(); err != nil {
				t.Fatal(err)
			}
		}
		paused := time.Now()
		p.producer(5000, nsqd("a"), [2]string{"t"})
		for range 3 {
			if event, data, err := w.next(); event != api.WatchEventHeartbeat {
				t.Fatalf("got %s %s (%v) during the pause", event, data, err)
			}
		}
		p.producer(5001, nsqd("b"), [2]string{"t"})
		w.want("change", `{"updated":[{"address":"a:4150"},{"address":"b:4150"}]}`)
		wantElapsed(t, paused, 4*time.Second)
	})
}
