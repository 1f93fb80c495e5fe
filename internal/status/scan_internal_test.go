package status

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestScanIsRepeatedOnlyIfOutdatedAndDue(t *testing.T) {
	for name, tt := range map[string]struct{ minInterval, took, cachedFor time.Duration }{
		"a quick scan":   {500 * time.Millisecond, time.Millisecond, 500 * time.Millisecond},
		"a slow scan":    {500 * time.Millisecond, 100 * time.Millisecond, 5 * time.Second},
		"no minimum":     {0, time.Microsecond, 50 * time.Microsecond},
		"a stalled scan": {500 * time.Millisecond, time.Minute, 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cache, scans := scanCache[int]{minInterval: tt.minInterval}, 0
				expect := func(version uint64, want int) {
					t.Helper()
					got := cache.get(version, func() int { time.Sleep(tt.took); scans++; return scans })
					if got != want {
						t.Fatalf("version %d: got the result of scan %d, want %d", version, got, want)
					}
				}
				expect(0, 1)
				time.Sleep(tt.cachedFor - 1)
				expect(1, 1)
				time.Sleep(time.Nanosecond)
				expect(1, 2)
				time.Sleep(time.Hour)
				expect(1, 2)
			})
		})
	}
}
