package nsqapi

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestUptimeIgnoresStepsOfTheClockOfNSQD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s starts
		for _, step := range []struct {
			what            string
			hostname        string
			startTime, date int64
			want            time.Duration
		}{
			{"the first response counts", "a", 1000, 1011, 10 * time.Second},
			{"a step forward", "a", 1000, 9000, 11 * time.Second},
			{"a step back", "a", 1000, 500, 12 * time.Second},
			{"a restart, and a step before the first response", "a", 2000, 9000, 0},
			{"another host with the same address", "b", 3000, 3101, 100 * time.Second},
			{"a step back before the first response", "c", 3000, 2000, 0},
		} {
			process := Identity{ID: "n:4150", Hostname: step.hostname, StartTime: step.startTime}
			if got := time.Since(s.observe(process, time.Unix(step.date, 0)).by); got != step.want {
				t.Errorf("%s: the uptime is %v, want %v", step.what, got, step.want)
			}
			time.Sleep(time.Second)
		}
	})
}

// An nsqd that connects to only one peer can restart long before the leader sends it a request.
func TestOldProcessDoesNotCountAsStartingAtItsFirstResponse(t *testing.T) {
	var s starts
	s.observe(Identity{ID: "n:4150", StartTime: 1000}, time.Unix(1001, 0))
	next := s.observe(Identity{ID: "n:4150", StartTime: 2000}, time.Unix(9000, 0))
	if uptime := time.Since(next.at); uptime < StartupPeriod {
		t.Errorf("the uptime is %v, want about two hours", uptime)
	}
}

func TestStartIsUnknownWithoutEvidence(t *testing.T) {
	var s starts
	if at := s.observe(Identity{StartTime: 7}, time.Time{}).at; !at.IsZero() {
		t.Errorf("without a Date header: %v", at)
	}
	if at := s.observe(Identity{}, time.Now()).at; !at.IsZero() {
		t.Errorf("without a start time: %v", at)
	}
}
