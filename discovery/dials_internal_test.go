package discovery

import (
	"context"
	"testing"
	"time"
)

func TestWaitForDialsEndsWithTheLastOne(t *testing.T) {
	t.Parallel()
	const timeout = 30 * time.Second
	var dials dialCounter
	began := time.Now()
	for range 2 { // The second round shows that the counter can be used again.
		dials.wait(timeout)

		dials.begin()
		dials.begin()
		dials.end()
		lastIsEnding := make(chan struct{})
		time.AfterFunc(50*time.Millisecond, func() {
			close(lastIsEnding)
			dials.end()
		})
		dials.wait(timeout)
		select {
		case <-lastIsEnding:
		default:
			t.Fatal("the wait has ended before the last dial")
		}
	}
	if time.Since(began) >= timeout {
		t.Error("a wait has lasted until its timeout, although no dial was under way")
	}
}

func TestDialCountsBeforeItsGoroutineRuns(t *testing.T) {
	t.Parallel()
	const timeout = 50 * time.Millisecond
	ctx, cancel := context.WithCancel(context.Background())
	c := newConnector(newIdleConsumer(t), &Watcher{})
	defer c.stop()
	defer cancel()
	// The dial cannot end, because nobody receives its result.
	c.applyList(ctx, List{NSQDs: []NSQD{{Address: "127.0.0.1:1"}}})
	began := time.Now()
	c.dials.wait(timeout)
	if time.Since(began) < timeout {
		t.Error("the wait has missed the dial")
	}
}
