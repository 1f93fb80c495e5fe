package discovery

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// undialable is an address to which each dial fails at once, without a socket.
const undialable = "no port"

// publishNumbered publishes messages whose argument is their number, a millisecond apart.
func publishNumbered(t *testing.T, p *Producer, count int) <-chan *nsq.ProducerTransaction {
	t.Helper()
	done := make(chan *nsq.ProducerTransaction, 2*count)
	for i := range count {
		if err := p.PublishAsync("t", []byte("m"), done, i); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Millisecond)
	}
	return done
}

func TestPublishAsyncKeepsMessagesUntilStopAndWarnsOnceAMinute(t *testing.T) {
	t.Parallel()
	for reason, nsqds := range map[string][]string{"no nsqd is known": nil, "no response": {"a", "b"}} {
		t.Run(reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const count, minutes = 20, 5
				var log strings.Builder
				p := newOfflineProducer(t, Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}, nsqds...)
				done := publishNumbered(t, p, count)
				time.Sleep(minutes*time.Minute - PublishTimeout)
				if len(done) > 0 {
					t.Fatalf("a message was given up: %v", (<-done).Error)
				}
				p.pool.mu.Lock()
				for address, nsqd := range p.pool.targets {
					if nsqd.load() > count {
						t.Errorf("%s has %d copies of %d messages", address, nsqd.load(), count)
					}
				}
				p.pool.mu.Unlock()

				wantStopAfter(t, PublishTimeout, startStop(p))
				results, reported := len(done), map[any]bool{}
				for range results {
					result := <-done
					reported[result.Args[0]] = true
					if !errors.Is(result.Error, ErrStopped) {
						t.Errorf("got %v, want ErrStopped", result.Error)
					}
				}
				if results != count || len(reported) != count {
					t.Errorf("got %d results for %d of %d messages", results, len(reported), count)
				}
				warnings := 0
				for _, line := range strings.Split(log.String(), "\n") {
					if strings.Contains(line, "still trying") && strings.Contains(line, reason) {
						warnings++
					}
				}
				if warnings != minutes {
					t.Errorf("got %d warnings with the reason in %d minutes:\n%s", warnings, minutes, &log)
				}
			})
		})
	}
}

func TestOverdueMessagesShareTheirRetries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{Logger: slog.New(slog.DiscardHandler)})
		p.pool.applyList(List{NSQDs: []NSQD{{Address: undialable}}})
		dials := func() int {
			p.pool.mu.Lock()
			defer p.pool.mu.Unlock()
			return p.pool.targets[undialable].failures
		}
		publishNumbered(t, p, 50)
		time.Sleep(PublishTimeout)
		before := dials()
		time.Sleep(time.Minute)
		if got := dials() - before; got < 60 || got > 60*(maxLastResorts+1) {
			t.Errorf("the nsqd was dialed %d times in a minute, want one to four times a second", got)
		}
	})
}

// An nsqd whose disk hangs passes each handshake. A backlog on the new connection would end that too, and leave more
// copies behind each time.
func TestOverdueMessagesTestAFailedNSQDOneAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newOfflineProducer(t, Options{})
		first, second := newOrdersDelivery(), newOrdersDelivery()
		time.Sleep(PublishTimeout)
		conn := addSilentNSQD(p.pool, "a")
		p.pool.mu.Lock()
		p.pool.setStateLocked(p.pool.targets["a"], StateEjected)
		p.pool.mu.Unlock()

		nextAttempt(t, p.pool, first)
		nextAttempt(t, p.pool, second)
		if conn.Load() != 1 {
			t.Errorf("the nsqd has got %d messages, want 1", conn.Load())
		}
	})
}
