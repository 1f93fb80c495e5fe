package health

import "time"

// This file compares recorded times with the present. Either may come from a clock that was wrong, or has been stepped
// since, and that must not hide a problem.

// IsRecent reports whether something that began at a time is still within its grace period. The period extends into the
// future too, because clocks differ a little. A time beyond it was recorded by a wrong clock, and excuses nothing.
func IsRecent(began, now time.Time, grace time.Duration) bool { return now.Sub(began).Abs() <= grace }

// sinceMS returns the age of a time in Unix milliseconds. It returns nil if the time is 0 or lies in the future,
// because the age is unknown then.
func sinceMS(at int64, now time.Time) *int64 {
	if at == 0 || at > now.UnixMilli() {
		return nil
	}
	return new(now.UnixMilli() - at)
}

// Clock is a reading of a peer's clock.
type Clock struct {
	Now time.Time
	// Stepped is how far the clock has been set forward since the peer started. It is negative if it was set back.
	Stepped time.Duration
}

// NewClock compares the wall clock with the monotonic clock. Both times must have a monotonic reading, and started is
// that of the peer's start.
func NewClock(started, now time.Time) Clock {
	byWallClock := now.Round(0).Sub(started) // Round removes the monotonic reading.
	return Clock{Now: now, Stepped: byWallClock - now.Sub(started)}
}

// minAge returns the age of a time without the part that a step of the clock may have added.
func (c Clock) minAge(at time.Time) time.Duration { return c.Now.Sub(at) - max(0, c.Stepped) }
