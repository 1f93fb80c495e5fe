package discovery_test

import (
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
)

// unavailable responds like a peer that cannot serve.
func unavailable(code string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Lookupd-Error", code)
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

// refusals returns the ways in which a proxy keeps a request from lookupd.
func refusals() map[string]http.HandlerFunc {
	all := map[string]http.HandlerFunc{
		"sends a page":          func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Sign in</html>") },
		"sends other JSON":      func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"ok":false}`) },
		"closes the connection": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	}
	for _, status := range []int{401, 404, 503} {
		all[fmt.Sprint("sends ", status)] = func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"code":"DENIED"}`, status)
		}
	}
	return all
}

func delayed(delay time.Duration, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(delay):
			next.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
}

func buffer(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func isLongPoll(r *http.Request) bool { return r.URL.Query().Has("wait") }

// intercept starts a proxy that passes the requests that match to a handler, and the others to a server.
func intercept(t *testing.T, matches func(*http.Request) bool, handler, server http.Handler) string {
	t.Helper()
	return serve(t, func(w http.ResponseWriter, r *http.Request) {
		if matches(r) {
			handler.ServeHTTP(w, r)
		} else {
			server.ServeHTTP(w, r)
		}
	})
}

func TestWatcherFallsBackToSimplerRequests(t *testing.T) {
	t.Parallel()
	obstacles := refusals()
	obstacles["buffers it all"] = buffer
	obstacles["buffers the content"] = func(w http.ResponseWriter, r *http.Request) {
		writeEvents(w, "")
		buffer(w, r)
	}
	obstacles["is a peer without room"] = unavailable("OVERLOADED")
	for name, obstacle := range obstacles {
		for requests, matches := range map[string]func(*http.Request) bool{
			"watches":       isWatch,
			"held requests": func(r *http.Request) bool { return isWatch(r) || isLongPoll(r) },
		} {
			t.Run(fmt.Sprintf("for %s, the server %s", requests, name), func(t *testing.T) {
				t.Parallel()
				lookupd := newLookupd(t)
				proxy := intercept(t, matches, obstacle, lookupd.Config.Handler)
				ofTopic := watch(t, "orders", discovery.Options{}, proxy)
				ofPublishers := watch(t, "", discovery.Options{}, proxy)
				wantList(t, ofTopic)
				wantList(t, ofPublishers)
				lookupd.Set("orders", "a:1")
				wantList(t, ofTopic, "a:1")
				wantList(t, ofPublishers, "a:1")
			})
		}
	}
}

func TestWatcherFollowsChangesWithLongPolls(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"orders", ""} {
		var watches atomic.Int64
		lookupd := newLookupd(t)
		refuse := func(w http.ResponseWriter, r *http.Request) { watches.Add(1); http.NotFound(w, r) }
		proxy := intercept(t, isWatch, http.HandlerFunc(refuse), lookupd.Config.Handler)
		wantChanges(t, lookupd, watch(t, topic, discovery.Options{}, proxy))
		if got := watches.Load(); got != 1 {
			t.Errorf("the watcher has started %d times", got)
		}
	}
}

func TestWatcherBacksOffIfLongPollsDoNotWait(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	wantList(t, watch(t, "orders", discovery.Options{}, serve(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		omitAll(w, r)
	})))
	time.Sleep(500 * time.Millisecond)
	if got := requests.Load(); got > 20 {
		t.Errorf("%d requests in half a second", got)
	}
}

func TestWatcherSendsNoSimplerRequestThatLookupdWouldRefuseToo(t *testing.T) {
	t.Parallel()
	for code, want := range map[string][]string{
		"NO_QUORUM":  {"/v1/watch", "/v1/watch"},
		"OVERLOADED": {"/v1/watch", "/v1/nsqds", "/v1/watch"},
	} {
		paths := make(chan string, 100)
		watch(t, "", discovery.Options{}, serve(t, func(w http.ResponseWriter, r *http.Request) {
			paths <- r.URL.Path
			unavailable(code)(w, r)
		}))
		var got []string
		for range want {
			got = append(got, receive(t, paths, "a request"))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got requests for %v, want %v", code, got, want)
		}
	}
}

func TestProducerUsesSlowPeerWhileOthersAreDown(t *testing.T) {
	t.Parallel()
	lookupd := newLookupd(t, nsqdThatAgrees(t))
	slow := intercept(t, isWatch, http.HandlerFunc(buffer), delayed(5*time.Second, lookupd.Config.Handler))
	mustPublish(t, newProducer(t, discovery.Options{}, slow, "127.0.0.1:1", hungPeer(t)))
}

func TestNodesNeverClearsADrain(t *testing.T) {
	t.Parallel()
	const a, b = `{"broadcast_address":"a","tcp_port":1`, `{"broadcast_address":"b","tcp_port":1`
	var nsqds atomic.Value // nsqds is the list of /v1/nsqds, which the proxy refuses if it is empty.
	nsqds.Store(a + `,"draining":true}`)
	lists := watch(t, "", discovery.Options{}, serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Lookupd-Index", "1")
		switch listed := nsqds.Load(); {
		case r.URL.Path == "/nodes":
			fmt.Fprintf(w, `{"producers":[%s},%s}]}`, a, b)
		case r.URL.Path == "/v1/nsqds" && listed != "":
			fmt.Fprintf(w, `{"nsqds":[%s]}`, listed)
		default:
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	draining, other := discovery.NSQD{Address: "a:1", Draining: true}, discovery.NSQD{Address: "b:1"}
	for _, step := range []struct {
		want []discovery.NSQD
		next string
	}{
		{[]discovery.NSQD{draining}, b + "}"},
		{[]discovery.NSQD{other}, ""}, // The draining nsqd restarts.
		{[]discovery.NSQD{draining, other}, a + "}"},
		{[]discovery.NSQD{{Address: "a:1"}}, ""}, // An operator has ended the drain.
		{[]discovery.NSQD{{Address: "a:1"}, other}, ""},
	} {
		if got := receive(t, lists, "a list").NSQDs; !slices.Equal(got, step.want) {
			t.Fatalf("got %+v, want %+v", got, step.want)
		}
		nsqds.Store(step.next)
	}
}

func TestProducerRequestsStaleDataOnlyWhileItHasNoList(t *testing.T) {
	t.Parallel()
	outdated, current := nsqdThatAgrees(t), nsqdThatAgrees(t)
	outdatedState, currentState := newLookupd(t, outdated), newLookupd(t, current)
	var hasQuorum atomic.Bool
	var staleRequests, refused atomic.Int64
	peer := serve(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Get("consistency") == "stale":
			staleRequests.Add(1)
			w.Header().Set("X-Lookupd-Stale-Ms", "5000")
			outdatedState.Config.Handler.ServeHTTP(w, r)
		case hasQuorum.Load():
			currentState.Config.Handler.ServeHTTP(w, r)
		default:
			refused.Add(1)
			unavailable("NO_QUORUM")(w, r)
		}
	})
	// None of these may request stale data.
	watch(t, "", discovery.Options{}, peer)
	watch(t, "orders", discovery.Options{}, peer)
	newProducer(t, discovery.Options{}, peer+"/?consistency=linearizable")

	p := newProducer(t, discovery.Options{}, peer, "127.0.0.1:1")
	mustPublish(t, p)
	eventually(t, "all have searched again", func() bool { return refused.Load() >= 16 })
	hasQuorum.Store(true)
	awaitAddresses(t, p, current)
	if got := staleRequests.Load(); got != 1 {
		t.Errorf("got %d requests for stale data, want 1", got)
	}
}
