package load

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"
)

// never is a poll interval that does not end during a test.
const never = 100 * 365 * 24 * time.Hour

func TestPollAtEachStopOfItsNSQDs(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// Only the first nsqd stops during the test. It has the first two of the four topics.
	rollout := &Rollout{
		Fleet:   Fleet{NSQDs: 2, Topics: 2, Groups: 2},
		Restart: Restart{Start: time.Now().Add(50 * time.Millisecond), For: time.Hour},
	}
	got, want := map[string]int{}, map[string]int{Topic(0): 2, Topic(1): 2}
	addresses := httpServer(t, func(w http.ResponseWriter, r *http.Request) {
		if early := time.Until(rollout.Restart.Start); early > 0 {
			t.Errorf("got a lookup %v before the stop", early)
		}
		if encoding := r.Header.Get("Accept-Encoding"); encoding != "gzip" {
			t.Errorf("got Accept-Encoding %q, want gzip", encoding)
		}
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = io.WriteString(w, "A client that decompresses this body fails.")
		got[r.FormValue("topic")]++
		if maps.Equal(got, want) {
			cancel()
		}
	})
	job := Poll{Addresses: addresses, Consumers: 8, Topics: 4, Every: never, For: 10 * time.Second, Rollout: rollout}
	if r := job.run(ctx); r.Ops != 4 || r.Retried != 0 || !maps.Equal(got, want) {
		t.Errorf("got %+v and the lookups %v, want %v without a failure", r, got, want)
	}
}

func TestPollerCoalescesRechecks(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	arrived, release := make(chan struct{}, 10), make(chan struct{})
	addresses := httpServer(t, func(http.ResponseWriter, *http.Request) {
		arrived <- struct{}{}
		<-release
	})
	c, done := newPoller(addresses, 0, Topic(0)), make(chan tally)
	go func() {
		var polls tally
		c.run(ctx, never, &polls)
		done <- polls
	}()

	c.onConnClose()
	<-arrived
	for range 5 {
		c.onConnClose()
	}
	release <- struct{}{}
	<-arrived
	if pending := len(c.recheck); pending != 0 {
		t.Errorf("got %d pending polls during the second one, want none", pending)
	}
	cancel()
	close(release)
	if polls := <-done; len(polls.times) != 2 {
		t.Errorf("got %d polls, want 2", len(polls.times))
	}
}

func TestPollerPollsAtItsInterval(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	const interval, want = 20 * time.Millisecond, 4
	requests := 0
	addresses := httpServer(t, func(http.ResponseWriter, *http.Request) {
		requests++
		if requests == want {
			cancel()
		}
	})
	job := Poll{Addresses: addresses, Consumers: 1, Topics: 1, Every: interval, For: 10 * time.Second}
	start := time.Now()
	r := job.run(ctx)
	if elapsed := time.Since(start); r.Ops != want || elapsed < (want-1)*interval {
		t.Errorf("got %d polls in %v, want %d that are %v apart", r.Ops, elapsed, want, interval)
	}
}

func TestPollerTriesThreeAddressesInTurn(t *testing.T) {
	requests := make(chan int, 10)
	var addresses []string
	for i, status := range []int{503, 503, 503, 200} {
		addresses = append(addresses, httpServer(t, func(w http.ResponseWriter, _ *http.Request) {
			requests <- i
			w.WriteHeader(status)
		})...)
	}
	c := newPoller(addresses, 0, Topic(0))
	defer c.close()
	var attempts tally
	if err := c.poll(&attempts); err == nil {
		t.Error("got no error after three refusals")
	}
	if err := c.poll(&attempts); err != nil {
		t.Error(err)
	}
	var got []int
	for range len(requests) {
		got = append(got, <-requests)
	}
	if want := []int{0, 1, 2, 3}; !slices.Equal(got, want) || attempts.retried != 3 {
		t.Errorf("got requests to %v, of which %d failed, want %v and 3", got, attempts.retried, want)
	}
}

func TestPollerCountsCauses(t *testing.T) {
	codes := []string{CauseNoQuorum, "OVERLOADED", ""}
	addresses := httpServer(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Lookupd-Error", codes[0])
		codes = codes[1:]
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	c := newPoller(addresses, 0, Topic(0))
	defer c.close()
	var attempts tally
	_ = c.poll(&attempts)
	want := map[string]int{CauseNoQuorum: 1, "OVERLOADED": 1, "status 503": 1}
	if got := sum([]tally{attempts}, 0).Causes; !maps.Equal(got, want) {
		t.Errorf("got the causes %v, want %v", got, want)
	}
}

func TestPollerKeepsItsConnectionUntilTheServerClosesIt(t *testing.T) {
	clients := make(chan string, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		clients <- r.RemoteAddr
	}))
	defer server.Close()
	c := newPoller([]string{server.Listener.Addr().String()}, 0, Topic(0))
	defer c.close()
	var attempts tally
	for i := range 3 {
		if i == 2 {
			server.CloseClientConnections()
		}
		if err := c.poll(&attempts); err != nil || attempts.retried != 0 {
			t.Fatalf("poll %d: got the error %v after %d failed attempts", i, err, attempts.retried)
		}
	}
	if first, second := <-clients, <-clients; first != second {
		t.Errorf("got polls from %s and %s, want one connection", first, second)
	}
}
