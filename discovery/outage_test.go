package discovery_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery"
	"github.com/lookupd/lookupd/discovery/discoverytest"
)

func newLookupd(t testing.TB, nsqds ...string) *discoverytest.Server {
	t.Helper()
	lookupd := discoverytest.NewServer()
	t.Cleanup(lookupd.Close)
	lookupd.Set("orders", nsqds...)
	return lookupd
}

func newProducer(t testing.TB, options discovery.Options, lookupds ...string) *discovery.Producer {
	t.Helper()
	p, err := discovery.NewProducerWith(nsq.NewConfig(), options, lookupds...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	return p
}

func mustPublish(t *testing.T, p *discovery.Producer) {
	t.Helper()
	if err := p.Publish("orders", []byte("m")); err != nil {
		t.Fatal(err)
	}
}

func TestPublishAsyncBlocksAtMaxPending(t *testing.T) {
	t.Parallel()
	p := newProducer(t, discovery.Options{MaxPending: 1}, newLookupd(t, nsqdThatAgrees(t)).URL)
	done, returned := make(chan *nsq.ProducerTransaction), make(chan error, 3)
	for range cap(returned) {
		go func() { returned <- p.PublishAsync("orders", []byte("m"), done) }()
	}
	if err := <-returned; err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-returned:
		t.Fatalf("a second call returned %v while the first result was unread", err)
	case <-time.After(200 * time.Millisecond):
	}
	if err := errors.Join((<-done).Error, <-returned); err != nil {
		t.Fatal(err)
	}
	p.Stop()
	if err := <-returned; !errors.Is(err, discovery.ErrStopped) {
		t.Errorf("the call that was blocked during Stop returned %v, want ErrStopped", err)
	}
	<-done
}

func TestPublishFailsOverAfterAuthFailure(t *testing.T) {
	t.Parallel()
	a, b := newNSQD(t, nil), newNSQD(t, nil)
	p := newProducer(t, discovery.Options{}, newLookupd(t, a.address, b.address).URL)
	a.failWith("E_AUTH_FAILED AUTH failed")
	for range 50 {
		mustPublish(t, p)
	}
	b.failWith("E_AUTH_FAILED AUTH failed")
	if err := p.Publish("orders", []byte("m")); !errors.Is(err, discovery.ErrInvalid) {
		t.Errorf("every nsqd refuses the secret: got %v, want ErrInvalid", err)
	}
}

func TestProducerKeepsURLPath(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.StripPrefix("/nsq", newLookupd(t, nsqdThatAgrees(t)).Config.Handler))
	t.Cleanup(proxy.Close)
	mustPublish(t, newProducer(t, discovery.Options{}, proxy.URL+"/nsq/lookup"))
}

func TestProducerLeavesPeerWithoutQuorum(t *testing.T) {
	t.Parallel()
	current := newNSQD(t, nil)
	outdatedState, currentState := newLookupd(t, nsqdThatAgrees(t)), newLookupd(t, current.address)
	isolated := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Lookupd-Stale-Ms", "5000")
		outdatedState.Config.Handler.ServeHTTP(w, r)
	}))
	t.Cleanup(isolated.Close)
	var up atomic.Bool
	healthy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !up.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		currentState.Config.Handler.ServeHTTP(w, r)
	}))
	t.Cleanup(healthy.Close)

	p := newProducer(t, discovery.Options{}, isolated.URL, healthy.URL)
	mustPublish(t, p) // The fallback response is better than none.
	up.Store(true)
	for deadline := time.Now().Add(time.Minute); len(current.received()) == 0; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the producer still follows the isolated peer")
		}
		mustPublish(t, p)
	}
}

// BenchmarkPublishAsyncOutage publishes 1 KiB messages at full speed for 30 s while the only nsqd is down.
func BenchmarkPublishAsyncOutage(b *testing.B) {
	const budget = 64 << 20
	dead := httptest.NewServer(nil)
	lookupd := newLookupd(b, dead.Listener.Addr().String())
	dead.Close()
	p, body := newProducer(b, discovery.Options{}, lookupd.URL), make([]byte, 1024)
	var memory runtime.MemStats
	for start := time.Now(); time.Since(start) < 30*time.Second; {
		if err := p.PublishAsync("orders", body, nil); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			b.Fatal(err)
		}
		// Sys is a high-water mark, so it also covers the time during which PublishAsync was blocked.
		if runtime.ReadMemStats(&memory); memory.Sys > budget {
			b.Fatalf("%d MiB after %v, want at most %d", memory.Sys>>20, time.Since(start), budget>>20)
		}
	}
	b.ReportMetric(float64(memory.Sys>>20), "peak-MiB")
}
