package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
)

// testTimeout only turns a hang into a failure.
const testTimeout = 30 * time.Second

func receive[T any](t *testing.T, from <-chan T, what string) T {
	t.Helper()
	select {
	case value := <-from:
		return value
	case <-time.After(testTimeout):
		t.Fatalf("timed out waiting for %s", what)
		panic("unreachable")
	}
}

// serve starts a server, and returns its URL.
func serve(t *testing.T, handler http.HandlerFunc) string {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

// hungPeer returns the address of a socket that accepts connections and reads nothing, like a frozen process.
func hungPeer(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	return listener.Addr().String()
}

// watch runs a Watcher until the end of the test, and returns the lists that it reports.
func watch(t *testing.T, topic string, options discovery.Options, lookupds ...string) <-chan discovery.List {
	t.Helper()
	w, err := discovery.NewWatcher(topic, options, lookupds...)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	lists, ended := make(chan discovery.List, 100), make(chan error, 1)
	go func() { ended <- w.Run(ctx, func(list discovery.List) { lists <- list }) }()
	t.Cleanup(func() {
		cancel()
		if err := receive(t, ended, "the end of Run"); !errors.Is(err, context.Canceled) {
			t.Errorf("Run returned %v", err)
		}
	})
	return lists
}

// wantList checks the next list. The word "stale" follows the addresses of a stale one.
func wantList(t *testing.T, lists <-chan discovery.List, want ...string) {
	t.Helper()
	list := receive(t, lists, fmt.Sprint("the list ", want))
	var got []string
	for _, n := range list.NSQDs {
		got = append(got, n.Address)
	}
	if list.Stale {
		got = append(got, "stale")
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got the list %q, want %q", got, want)
	}
}

func isWatch(r *http.Request) bool { return r.URL.Path == "/v1/watch" }

// writeEvents starts or continues the response to a watch.
func writeEvents(w http.ResponseWriter, text string) {
	w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprint(w, text)
	w.(http.Flusher).Flush()
}

func TestWatcherFollowsChangesWithTheWatchAlone(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"orders", ""} {
		lookupd := newLookupd(t)
		lists := watch(t, topic, discovery.Options{}, serve(t, func(w http.ResponseWriter, r *http.Request) {
			if !isWatch(r) {
				t.Errorf("unexpected request for %s", r.URL)
			}
			lookupd.Config.Handler.ServeHTTP(w, r)
		}))
		wantChanges(t, lookupd, lists)
	}
}

// wantChanges checks that a watcher follows an empty server through some changes.
func wantChanges(t *testing.T, lookupd *discoverytest.Server, lists <-chan discovery.List) {
	t.Helper()
	wantList(t, lists)
	for _, nsqds := range [][]string{{"b:1"}, {"a:1", "b:1", "c:1"}, {"a:1", "d:1"}, nil} {
		lookupd.Set("orders", nsqds...)
		wantList(t, lists, nsqds...)
	}
}

func TestWatcherAppliesEventsAndSkipsWhatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	lists := watch(t, "", discovery.Options{}, serve(t, func(w http.ResponseWriter, _ *http.Request) {
		writeEvents(w, ": a comment\n\nevent: later\ndata: ?\n\n"+
			"event:list\r\nid: 1\r\ndata: {\"nsqds\":\r\n"+
			"data: [{\"address\":\"a:1\",\"zone\":\"z\",\"new\":1}]}\r\n\r\n"+
			"event: heartbeat\ndata: {}\n\n"+
			`event: change`+"\n"+`data: {"updated":[{"address":"a:1","http_port":2,"draining":true}]}`+"\n\n"+
			`event: change`+"\n"+`data: {"removed":["a:1"]}`+"\n") // The last event is cut off.
	}))
	first := discovery.NSQD{Address: "a:1", Zone: "z"}
	second := discovery.NSQD{Address: "a:1", HTTPPort: 2, Draining: true}
	for _, want := range []discovery.NSQD{first, second, first} {
		if got := receive(t, lists, "a list").NSQDs; len(got) != 1 || got[0] != want {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	}
}

func TestWatcherLeavesAPeerThatFails(t *testing.T) {
	t.Parallel()
	for name, failure := range map[string]http.HandlerFunc{
		"it exits":   func(http.ResponseWriter, *http.Request) {},
		"it freezes": func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"it loses its quorum": func(w http.ResponseWriter, r *http.Request) {
			for ; r.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
				writeEvents(w, "event: change\ndata: {\"updated\":[{\"address\":\"hidden:1\"}],\"stale\":true}\n\n")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var watched atomic.Bool
			failing := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if watched.Swap(true) {
					w.WriteHeader(http.StatusServiceUnavailable)
					return
				}
				writeEvents(w, "event: list\ndata: {\"nsqds\":[{\"address\":\"old:1\"}]}\n\n")
				failure(w, r)
			})
			state, firstListSeen := newLookupd(t, "new:1"), atomic.Bool{}
			healthy := serve(t, func(w http.ResponseWriter, r *http.Request) {
				if !firstListSeen.Load() {
					w.WriteHeader(http.StatusServiceUnavailable)
					return
				}
				state.Config.Handler.ServeHTTP(w, r)
			})
			lists := watch(t, "orders", discovery.Options{}, failing, healthy)
			wantList(t, lists, "old:1")
			firstListSeen.Store(true)
			wantList(t, lists, "new:1")
		})
	}
}

func nsqlookupd(t *testing.T, status int, body string) string {
	t.Helper()
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			http.Error(w, `{"message":"NOT_FOUND"}`, http.StatusNotFound)
			return
		}
		http.Error(w, body, status)
	})
}

func TestWatcherMergesTheListsOfNSQLookupds(t *testing.T) {
	t.Parallel()
	const a, b = `{"broadcast_address":"a","tcp_port":1}`, `{"broadcast_address":"::1","tcp_port":1}`
	lookupds := []string{
		nsqlookupd(t, 200, `{"producers":[`+a+`]}`), nsqlookupd(t, 200, `{"producers":[`+a+`,`+b+`]}`),
		nsqlookupd(t, 404, `{"message":"TOPIC_NOT_FOUND"}`),
	}
	wantList(t, watch(t, "orders", discovery.Options{}, lookupds...), "[::1]:1", "a:1")
	wantList(t, watch(t, "", discovery.Options{}, lookupds[:2]...), "[::1]:1", "a:1")
	wantList(t, watch(t, "orders", discovery.Options{}, lookupds[2]))
}

func TestWatcherReportsNoListWithoutEvidence(t *testing.T) {
	t.Parallel()
	lines := make(chan string, 100)
	options := discovery.Options{Logger: slog.New(slog.NewTextHandler(lineWriter(lines), nil))}
	lists := watch(t, "orders", options, nsqlookupd(t, 404, "no such page"), nsqlookupd(t, 200, "{}"),
		nsqlookupd(t, 400, `{"message":"there is no such network"}`))
	line := receive(t, lines, "a log line")
	for _, want := range []string{"404 Not Found", "no list of nsqds", "there is no such network"} {
		if !strings.Contains(line, want) {
			t.Errorf("%q lacks %q", line, want)
		}
	}
	if len(lists) > 0 {
		t.Errorf("got the list %+v", <-lists)
	}
}

func TestSlowCallbackGetsOnlyTheLatestList(t *testing.T) {
	t.Parallel()
	lookupd, seen := newLookupd(t), make(chan string, 100)
	options := discovery.Options{Filter: filterFunc(func(all []string) []string {
		seen <- strings.Join(all, " ")
		return all
	})}
	w, err := discovery.NewWatcher("orders", options, lookupd.URL)
	if err != nil {
		t.Fatal(err)
	}
	// set returns once the watcher has handled a later message too, which shows that it is done with this list.
	set := func(address string) {
		lookupd.Set("orders", address)
		for messages := 0; messages < 2; {
			if receive(t, seen, "the watcher to see "+address) == address {
				messages++
			}
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var calls [][]discovery.NSQD
	_ = w.Run(ctx, func(list discovery.List) {
		calls = append(calls, list.NSQDs)
		switch len(calls) {
		case 1:
			set("outdated:1")
			set("latest:1")
		case 2:
			set("late:1")
			cancel()
		}
	})
	if len(calls) != 2 || !slices.Equal(calls[1], []discovery.NSQD{{Address: "latest:1"}}) {
		t.Errorf("got the lists %v, want the first and the latest", calls)
	}
}

func TestLoggerReportsLongPollsAndTheReturnOfTheWatch(t *testing.T) {
	t.Parallel()
	var hasRoom atomic.Bool
	lookupd, lines := newLookupd(t), make(chan string, 100)
	options := discovery.Options{Logger: slog.New(slog.NewTextHandler(lineWriter(lines), nil))}
	watch(t, "orders", options, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if isWatch(r) && !hasRoom.Load() || r.URL.Query().Has("wait") {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		lookupd.Config.Handler.ServeHTTP(w, r)
	}))
	if line := receive(t, lines, "a log line"); !strings.Contains(line, `long-polled" topic=orders err="429`) {
		t.Error(line)
	}
	hasRoom.Store(true)
	if line := receive(t, lines, "a log line"); !strings.Contains(line, "watching lookupd again") {
		t.Error(line)
	}
}

type filterFunc func([]string) []string

func (f filterFunc) Filter(addresses []string) []string { return f(addresses) }

func TestFilterCanSelectAndRewriteAddresses(t *testing.T) {
	t.Parallel()
	options := discovery.Options{Filter: filterFunc(func(all []string) []string { return []string{"nat:9", all[1]} })}
	wantList(t, watch(t, "orders", options, newLookupd(t, "a:1", "b:1", "c:1").URL), "b:1", "nat:9")
}

func TestNewWatcherRefusesInvalidInput(t *testing.T) {
	t.Parallel()
	for _, arguments := range [][]string{
		{"orders"}, {"no topic", "a:1"}, {"orders", "a:1", ""}, {"orders", "a:port"}, {"orders", "a:1/v1/watch"},
	} {
		if _, err := discovery.NewWatcher(arguments[0], discovery.Options{}, arguments[1:]...); err == nil {
			t.Errorf("%q is accepted", arguments)
		}
	}
}
