package httpapi

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSharedTimeoutEndsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		timeout := sharedTimeout{duration: time.Second}
		deadlines := map[time.Time]bool{}
		for range 100 {
			deadline, _ := timeout.begin().Deadline()
			if left := time.Until(deadline); left > time.Second || left <= time.Second-timeoutPrecision {
				t.Fatalf("a timeout of 1s ends after %v", left)
			}
			deadlines[deadline] = true
			time.Sleep(timeoutPrecision / 10)
		}
		if len(deadlines) != 10 {
			t.Errorf("100 requests have started %d timers, want 10", len(deadlines))
		}
	})
}
