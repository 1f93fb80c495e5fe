package status

import (
	"testing"
	"time"
)

func TestClockOffsetExcludesTheTimeOfTheRequest(t *testing.T) {
	round := statusRound{sent: time.UnixMilli(10_000), received: time.UnixMilli(70_000)}
	for remote, want := range map[int64]int64{4_000: -6_000, 10_000: 0, 40_000: 0, 70_000: 0, 75_000: 5_000} {
		if got := round.clockOffsetMS(remote); got != want {
			t.Errorf("remote time %d: offset %d, want %d", remote, got, want)
		}
	}
}
