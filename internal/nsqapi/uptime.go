package nsqapi

import (
	"net/http"
	"sync"
	"time"
)

// StartupPeriod is how long after its start an nsqd counts as starting. It may create topics before it has connected to
// a lookup server, and retries a failed dial only every 15 s.
const StartupPeriod = time.Minute

// maxUptime exceeds every uptime that matters, and keeps a start within the range of the monotonic clock.
const maxUptime = 24 * time.Hour

// uptimeAt returns the uptime of a process at a date of its own clock, rounded down. nsqd truncates its start time to
// seconds.
func uptimeAt(date time.Time, startTime int64) time.Duration {
	return max(0, date.Sub(time.Unix(startTime+1, 0)))
}

// dateRecorder stores the Date header of each response, or the zero time if it has none.
type dateRecorder struct {
	next http.RoundTripper
	date *time.Time
}

// RoundTrip implements http.RoundTripper.
func (r dateRecorder) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := r.next.RoundTrip(request)
	if err == nil {
		*r.date, _ = http.ParseTime(response.Header.Get("Date"))
	}
	return response, err
}

// starts remembers when the latest process of each nsqd started. NTP often steps a clock soon after a boot, and that
// step must not count as uptime. The zero value is ready for concurrent use.
type starts struct {
	mu     sync.Mutex
	latest map[Identity]start // The keys have no StartTime.
}

type start struct {
	startTime int64     // startTime is by the nsqd's clock, and identifies the process.
	at, by    time.Time // These are Target.Started and Target.startedBy.
}

// observe records a response that a process has sent at a date of its own clock, and returns its start. Only the
// first response of a process counts.
func (s *starts) observe(process Identity, date time.Time) start {
	if process.StartTime == 0 || date.IsZero() {
		return start{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	nsqd := Identity{ID: process.ID, Hostname: process.Hostname}
	known, found := s.latest[nsqd]
	if known.startTime == process.StartTime {
		return known
	}
	now := time.Now()
	uptime := min(uptimeAt(date, process.StartTime), maxUptime)
	first := start{startTime: process.StartTime, at: now.Add(-uptime), by: now}
	if !found {
		first.by = first.at
	}
	if s.latest == nil || len(s.latest) == maxHistories {
		s.latest = map[Identity]start{}
	}
	s.latest[nsqd] = first
	return first
}
