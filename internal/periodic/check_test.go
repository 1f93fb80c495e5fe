package periodic_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/periodic"
)

var discard = slog.New(slog.DiscardHandler)

func TestCheckIsOverdueOnlyWhileItHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := periodic.Check{Name: "reading"}
		check.Run(t.Context(), discard, func() { time.Sleep(periodic.CheckTimeout - time.Millisecond) })
		if err := check.Err(); err != nil {
			t.Errorf("after a stall: %v", err)
		}
		var calls atomic.Int32
		mount := make(chan struct{})
		work := func() {
			calls.Add(1)
			<-mount
		}
		began := time.Now()
		for range 3 {
			check.Run(t.Context(), discard, work)
		}
		if check.Err() == nil || calls.Load() != 1 || time.Since(began) != periodic.CheckTimeout {
			t.Errorf("got %v after %d calls and %v", check.Err(), calls.Load(), time.Since(began))
		}
		close(mount)
		synctest.Wait()
		check.Run(t.Context(), discard, work)
		if check.Err() != nil || calls.Load() != 2 {
			t.Errorf("once the mount is back: got %v after %d calls", check.Err(), calls.Load())
		}
	})
}

func TestCanceledCheckWaitsOnlyBriefly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		var check periodic.Check
		finished := false
		check.Run(ctx, discard, func() {
			time.Sleep(100 * time.Millisecond)
			finished = true
		})
		began := time.Now()
		check.Run(ctx, discard, func() { <-t.Context().Done() })
		if took := time.Since(began); !finished || took >= time.Second {
			t.Errorf("the first has finished: %t. The second was abandoned after %v", finished, took)
		}
	})
}
