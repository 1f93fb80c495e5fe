package load

import (
	"context"
	"maps"
	"net/http"
	"strconv"
	"testing"
	"time"
)

func TestRestartRegistersAgain(t *testing.T) {
	address, lines := daemon(t, "")
	fleet := &Fleet{Addresses: []string{address}, NSQDs: 6, Topics: 2, Groups: 2}
	restart := &Restart{Start: time.Now(), For: 10 * time.Millisecond}
	for _, a := range serve(t, Job{Fleet: fleet}, Job{Restart: restart}) {
		if a.Error != "" || a.Result.Ops != fleet.NSQDs {
			t.Fatalf("got %+v, want %d starts", a, fleet.NSQDs)
		}
	}
	got, want := map[string]int{}, map[string]int{"IDENTIFY": 2 * fleet.NSQDs}
	for range len(lines) {
		got[<-lines]++
	}
	for topic := range fleet.Groups * fleet.Topics {
		want["REGISTER "+Topic(topic)+" "+Channel(0)] = 2 * len(fleet.Hosts(topic))
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the commands %v, want %v", got, want)
	}
}

func TestLongPollFollowsIndexAndCountsFailures(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	indexes, requests := []string{"", "1", "2", "", "4"}, 0
	addresses := httpServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("index") != indexes[requests] || r.FormValue("wait") == "" {
			t.Errorf("request %d is %s, want a wait and the index %q", requests, r.URL, indexes[requests])
		}
		requests++
		w.Header().Set("X-Lookupd-Index", strconv.Itoa(requests))
		switch requests {
		case 3:
			w.WriteHeader(http.StatusServiceUnavailable)
		case len(indexes):
			cancel()
		}
	})
	job := LongPoll{Addresses: addresses, Consumers: 1, Topics: 1, For: time.Minute}
	if r := job.run(ctx); r.Ops != 4 || r.Failed != 1 {
		t.Errorf("got %+v, want 1 of 5 failed", r)
	}
}
