package httpapi

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestWatchPausesGrowWithCostAndSustainedLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newWatchPacer()
		wantPause := func(what string, nsqds, subscribers int, want time.Duration) {
			t.Helper()
			if got := p.pause(nsqds, subscribers); got != want {
				t.Fatalf("%s: got %v, want %v", what, got, want)
			}
		}
		wantPause("a small topic", 3, 10, 25*time.Millisecond)
		wantPause("a topic of 200 nsqds", 200, 200, 200*time.Millisecond)
		for range 2 * 100 {
			wantPause("one restart on 100 large topics", 2000, 20, time.Second)
		}
		for range 100 {
			p.pause(2000, 20)
		}
		wantPause("a large topic during many restarts", 2000, 20, 4*time.Second)
		wantPause("a small topic during many restarts", 3, 3, 25*time.Millisecond)
		time.Sleep(time.Second)
		wantPause("a large topic after the restarts", 2000, 20, time.Second)
	})
}
