package discovery

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestMessagesShareAGracePeriodUntilItEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var grace gracePeriod
		for range 2 {
			start, first := time.Now(), grace.end()
			time.Sleep(maxGracePeriod - time.Millisecond)
			if grace.end() != first {
				t.Error("a later message has started a timer of its own")
			}
			<-first
			if took := time.Since(start); took != maxGracePeriod || took >= hedgeInterval {
				t.Errorf("the period has ended after %v, want %v and before a hedge is due", took, maxGracePeriod)
			}
		}
	})
}

func TestPublishTimeoutIsExactWheneverTheGracePeriodEnds(t *testing.T) {
	t.Parallel()
	for _, elapsed := range []time.Duration{0, time.Millisecond, maxGracePeriod - time.Millisecond, maxGracePeriod} {
		synctest.Test(t, func(t *testing.T) {
			p := newOfflineProducer(t, Options{})
			p.pool.grace.end()
			time.Sleep(elapsed)
			err := resultAfter(t, PublishTimeout, inBackground(func() error { return p.Publish("t", []byte("m")) }))
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%v into the period: got %v, want a timeout", elapsed, err)
			}
		})
	}
}
