package discovery

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	nsq "github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// silentTransport stands for a lookupd that never responds.
type silentTransport struct{}

func (silentTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// newOfflineProducer returns a producer for a synctest bubble, with a silent nsqd at each address.
func newOfflineProducer(t *testing.T, options Options, nsqds ...string) *Producer {
	t.Helper()
	options.Client = &http.Client{Transport: silentTransport{}}
	p, err := NewProducerWith(nsq.NewConfig(), options, "127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.pool.close)
	for _, address := range nsqds {
		addSilentNSQD(p.pool, address)
	}
	return p
}

// addSilentNSQD adds a ready nsqd. Its connection runs only to end with the pool. Until then, requests stay queued, and
// it counts as stalled after a second.
func addSilentNSQD(p *pool, address string) *nsqconn.Conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	nsqd := &target{NSQD: NSQD{Address: address, Zone: p.zone}}
	conn := nsqconn.New(address, p.config, &p.uplink, nsqconn.Callbacks{OnStalled: func() {}, OnClosed: func(error) {}})
	p.running.Go(func() {
		<-p.ctx.Done()
		conn.Run(p.ctx)
	})
	nsqd.conns[mainLane] = conn
	p.targets[address] = nsqd
	p.setStateLocked(nsqd, StateReady)
	p.notifyLocked()
	return conn
}

// inBackground returns the result of a call, once that has blocked or returned.
func inBackground(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	synctest.Wait()
	return result
}

// resultAfter returns the result of a call that must end exactly after a duration.
func resultAfter(t *testing.T, duration time.Duration, result <-chan error) error {
	t.Helper()
	start := time.Now()
	select {
	case err := <-result:
		if took := time.Since(start); took != duration {
			t.Errorf("the call has returned %v after %v, want %v", err, took, duration)
		}
		return err
	case <-time.After(duration + time.Minute):
		t.Fatalf("the call has not returned after %v", duration)
		return nil
	}
}

func startStop(p *Producer) <-chan error {
	return inBackground(func() error {
		p.Stop()
		return nil
	})
}

func wantStopAfter(t *testing.T, duration time.Duration, stopped <-chan error) {
	t.Helper()
	_ = resultAfter(t, duration, stopped) // Stop has no error.
}

func TestMessageThatNoNSQDTakesTimesOutWithTheReason(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		nsqds []string
		want  error
	}{
		"no nsqd":       {nil, ErrNoNSQD},
		"a silent nsqd": {[]string{"a"}, nsqconn.ErrNoResponse},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newOfflineProducer(t, Options{}, test.nsqds...)
				body := []byte("m")
				for method, call := range map[string]func() error{
					"Ping":            p.Ping,
					"Publish":         func() error { return p.Publish("t", body) },
					"MultiPublish":    func() error { return p.MultiPublish("t", [][]byte{body}) },
					"DeferredPublish": func() error { return p.DeferredPublish("t", time.Hour, body) },
				} {
					err := resultAfter(t, PublishTimeout, inBackground(call))
					isTimeout := errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrInvalid)
					if !isTimeout || !errors.Is(err, test.want) {
						t.Errorf("%s: got %v, want a timeout because of %v", method, err, test.want)
					}
				}
			})
		})
	}
}

func TestStalledMessageGoesToEachOtherNSQDOnceAndIsWithdrawnFromAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{})
		conns := []*nsqconn.Conn{addSilentNSQD(p.pool, "a")}
		wantLoads := func(when string, want ...int) {
			t.Helper()
			synctest.Wait()
			for i, conn := range conns {
				if got := conn.Load(); got != want[i] {
					t.Errorf("%s: nsqd %d has %d requests, want %d", when, i, got, want[i])
				}
			}
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		result := inBackground(func() error { return p.PublishContext(ctx, "t", []byte("m")) })

		time.Sleep(nsqconn.StallTimeout - time.Millisecond)
		conns = append(conns, addSilentNSQD(p.pool, "b"))
		wantLoads("before the stall", 1, 0)
		time.Sleep(time.Millisecond)
		wantLoads("at the stall", 1, 1)
		time.Sleep(2 * PublishTimeout)
		conns = append(conns, addSilentNSQD(p.pool, "c"))
		wantLoads("when another nsqd is ready", 1, 1, 1)

		cancel()
		if err := resultAfter(t, 0, result); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", err)
		}
		wantLoads("after the call", 0, 0, 0)
	})
}

// The producer itself closes the connection to an nsqd that has left the list and stalls.
func TestMessageWhoseConnectionIsClosedWithoutAResponseIsRetried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{})
		first := addSilentNSQD(p.pool, "a")
		result := inBackground(func() error { return p.Publish("t", []byte("m")) })
		second := addSilentNSQD(p.pool, "b")
		p.pool.applyList(List{NSQDs: []NSQD{{Address: "b"}}})
		closed, cancel := context.WithCancel(context.Background())
		cancel()
		first.Run(closed)
		synctest.Wait()
		if len(result) > 0 || second.Load() != 1 {
			t.Errorf("got %d results and %d retries, want only a retry", len(result), second.Load())
		}
	})
}

func TestStopFailsAMessageWithoutDeadlineOnlyAfterPublishTimeout(t *testing.T) {
	t.Parallel()
	for name, nsqds := range map[string][]string{"no nsqd": nil, "a silent nsqd": {"a"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := newOfflineProducer(t, Options{}, nsqds...)
				result := inBackground(func() error { return p.PublishContext(context.Background(), "t", []byte("m")) })
				stopped := startStop(p)
				if err := p.PublishAsync("t", []byte("late"), nil); !errors.Is(err, ErrStopped) {
					t.Errorf("a call during Stop: got %v, want ErrStopped", err)
				}
				wantStopAfter(t, PublishTimeout, stopped)
				if err := resultAfter(t, 0, result); !errors.Is(err, ErrStopped) {
					t.Errorf("got %v, want ErrStopped", err)
				}
			})
		})
	}
}

func TestMessageThatOutlastsThePoolFailsWithItsLastFailureAndRefusal(t *testing.T) {
	t.Parallel()
	p := newPool(nsq.NewConfig(), Options{})
	p.close()
	d := newOrdersDelivery()
	d.lastFailure, d.lastRefusal = errors.New("disk full"), errors.New("no permission")
	ctx, cancel := context.WithTimeout(context.Background(), PublishTimeout)
	defer cancel()
	err := d.run(ctx, p)
	if !errors.Is(err, d.lastFailure) || !errors.Is(err, d.lastRefusal) || errors.Is(err, ErrInvalid) {
		t.Errorf("got %v, want both reasons, and not ErrInvalid", err)
	}
}

func TestStopWaitsForResultsThatAreBeingReceivedAndDropsNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}))
		p := newOfflineProducer(t, Options{Logger: logger})
		done := make(chan *nsq.ProducerTransaction)
		for _, channel := range []chan *nsq.ProducerTransaction{done, done, done, done, nil} {
			if err := p.PublishAsync("t", []byte("m"), channel); err != nil {
				t.Fatal(err)
			}
		}
		wantResult := func() {
			t.Helper()
			select {
			case result := <-done:
				if !errors.Is(result.Error, ErrStopped) {
					t.Errorf("got %v, want ErrStopped", result.Error)
				}
			default:
				t.Fatal("a result is missing")
			}
		}
		stopped := startStop(p)
		time.Sleep(PublishTimeout)
		for range 3 {
			time.Sleep(resultTimeout - time.Millisecond)
			wantResult()
		}
		wantStopAfter(t, resultTimeout, stopped)
		if got := strings.Count(log.String(), "cannot publish"); got != 1 {
			t.Errorf("%d failures were logged, want that of the message without a channel", got)
		}
		time.Sleep(time.Hour)
		wantResult()
	})
}

func TestPublishAsyncReportsAMessageForWhichItHasNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{MaxPending: 1})
		done := make(chan *nsq.ProducerTransaction)
		publish := func() error { return p.PublishAsync("t", []byte("m"), done) }
		if err := publish(); err != nil {
			t.Fatal(err)
		}
		if err := resultAfter(t, PublishTimeout, inBackground(publish)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while a message is pending: got %v, want a timeout", err)
		}
		blocked := inBackground(publish)
		stopped := startStop(p)
		if err := resultAfter(t, 0, blocked); !errors.Is(err, ErrStopped) {
			t.Errorf("during Stop: got %v, want ErrStopped", err)
		}
		wantStopAfter(t, PublishTimeout+resultTimeout, stopped)
		<-done // A result for one of the other messages would block its goroutine, which fails the test.
	})
}
