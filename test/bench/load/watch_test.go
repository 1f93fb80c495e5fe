package load

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// The topic of watchJob's first consumer is on the nsqds 0 and 2.
const (
	nsqd0 = `"fleet00000.example:4150"`
	nsqd1 = `"fleet00001.example:4150"`
	nsqd2 = `"fleet00002.example:4150"`

	fullList  = "event: list\ndata: {\"nsqds\":[{\"address\":" + nsqd0 + "},{\"address\":" + nsqd2 + "}]}\n\n"
	emptyList = "event: list\ndata: {\"nsqds\":[]}\n\n"
	heartbeat = "event: heartbeat\ndata: {}\n\n"
)

func updated(address string) string {
	return "event: change\ndata: {\"updated\":[{\"address\":" + address + "}]}\n\n"
}

func removed(address string) string {
	return "event: change\ndata: {\"removed\":[" + address + "]}\n\n"
}

// watchJob returns a job in which nsqd 0 stopped a minute ago, and the others stop much later.
func watchJob(addresses []string) *Watch {
	return &Watch{Addresses: addresses, Consumers: 1, Topics: 2, Rollout: Rollout{
		Fleet:   Fleet{NSQDs: 3, Topics: 1, Groups: 2},
		Restart: Restart{Start: time.Now().Add(-time.Minute), For: 3 * time.Hour},
	}}
}

func firstWatcher(job *Watch) *watcher {
	return newWatcher(job, 0, job.Rollout.Fleet.numbers(), &tally{})
}

func TestWatcherChecksItsList(t *testing.T) {
	for _, test := range []struct {
		name, stream, wantErr string
	}{
		{"no change", fullList + heartbeat, ""},
		{"restart", fullList + removed(nsqd0) + heartbeat + updated(nsqd0), ""},
		{"changes only", emptyList + updated(nsqd2) + updated(nsqd0), ""},
		{"no return", fullList + removed(nsqd2), "lacks fleet00002"},
		{"second list", fullList + emptyList, "lacks fleet00000"},
		{"nsqd of another topic", fullList + updated(nsqd1), "wrongly has fleet00001"},
		{"unknown nsqd", fullList + updated(`"other:4150"`), "unknown nsqd"},
		{"no list", updated(nsqd0) + updated(nsqd2), "before the list"},
		{"malformed data", fullList + updated("{"), "decode a change"},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := firstWatcher(watchJob(nil))
			err := w.read(strings.NewReader(test.stream))
			if err == nil {
				err = w.checkList()
			}
			if test.wantErr == "" && err != nil {
				t.Fatal(err)
			}
			if test.wantErr != "" && (err == nil || !strings.Contains(err.Error(), test.wantErr)) {
				t.Errorf("got the error %v, want one with %q", err, test.wantErr)
			}
		})
	}
}

func TestWatcherMeasuresRemovalsFromTheStop(t *testing.T) {
	w := firstWatcher(watchJob(nil))
	if err := w.read(strings.NewReader(fullList + removed(nsqd0) + removed(nsqd2))); err != nil {
		t.Fatal(err)
	}
	if delays := w.tally.times; len(delays) != 1 || delays[0] < time.Minute {
		t.Errorf("got the delays %v, want one of at least a minute", delays)
	}
}

// openStream returns the address of a peer whose stream stays silent after the given messages. The channel is closed
// when the peer has sent them.
func openStream(t *testing.T, messages string) ([]string, <-chan struct{}) {
	t.Helper()
	sent := make(chan struct{})
	return httpServer(t, func(w http.ResponseWriter, r *http.Request) {
		if want := WatchPath + Topic(0); r.RequestURI != want {
			t.Errorf("got a request for %s, want %s", r.RequestURI, want)
		}
		_, _ = io.WriteString(w, messages)
		_ = http.NewResponseController(w).Flush()
		close(sent)
		<-r.Context().Done()
	}), sent
}

func TestWatcherFailsAndMovesToTheNextPeer(t *testing.T) {
	silent, _ := openStream(t, fullList)
	ending := httpServer(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, fullList) })
	refusing := httpServer(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(429) })
	for wantErr, first := range map[string][]string{"timeout": silent, "ended": ending, "status 429": refusing} {
		t.Run(wantErr, func(t *testing.T) {
			next, sent := openStream(t, fullList)
			watch := startBackground(t.Context(), watchJob(append(first, next...)).run)
			select {
			case <-sent:
			case <-time.After(10 * watchTimeout):
				t.Error("the watcher has not reached the next peer")
			}
			if r := watch.stop(); r.Failed != 1 || r.Retried != 1 || !strings.Contains(r.FirstError, wantErr) {
				t.Errorf("got %+v, want one failure with %q", r, wantErr)
			}
		})
	}
}

func TestStopReportsWrongList(t *testing.T) {
	addresses, _ := openStream(t, emptyList)
	answers := serve(t, Job{Watch: watchJob(addresses)}, Job{Stop: true})
	if r := answers[1].Result; r.WrongLists != 1 || r.Retried != 0 || !strings.Contains(r.FirstError, "final list") {
		t.Errorf("got %+v, want a wrong list and no failed stream", answers[1])
	}
}
