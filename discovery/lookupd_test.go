package discovery_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/discovery"
	nsq "github.com/nsqio/go-nsq"
)

// TestNoFlood: a peer that has no room for clients that wait is not asked again at once.
func TestNoFlood(t *testing.T) {
	var asked atomic.Int64
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		w.Header().Set("X-Lookupd-Index", "1")
		if r.URL.Query().Has("index") {
			w.WriteHeader(http.StatusTooManyRequests)
		}
		fmt.Fprint(w, `{"nsqds": []}`)
	}))
	defer lookupd.Close()
	p, err := discovery.NewProducer(nsq.NewConfig(), lookupd.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop()
	time.Sleep(500 * time.Millisecond)
	if n := asked.Load(); n == 0 || n > 20 {
		t.Errorf("asked %d times in half a second", n)
	}
}

// TestLogger: it hears why lookupds do not tell, once.
func TestLogger(t *testing.T) {
	refuses := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer refuses.Close()
	lines := make(chan string, 100)
	p, err := discovery.NewProducerWith(nsq.NewConfig(), discovery.Options{Logger: slog.New(slog.NewTextHandler(lineWriter(lines), nil))}, refuses.URL)
	if err != nil {
		t.Fatal(err)
	}
	line := <-lines
	if !strings.Contains(line, "401 Unauthorized") {
		t.Error(line)
	}
	time.Sleep(time.Second) // it asks again
	p.Stop()
	if len(lines) > 0 {
		t.Errorf("again: %s", <-lines)
	}
}

type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}
