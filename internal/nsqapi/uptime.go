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
	at        time.Time // at is by this host's monotonic clock.
}

// observe records a response that a process has sent at a date of its own clock, and returns Target.Started. Only the
// first response of a process counts. If it has replaced a known process, its uptime begins with that response.
func (s *starts) observe(process Identity, date time.Time) time.Time {
	if process.StartTime == 0 || date.IsZero() {
		return time.Time{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	nsqd := Identity{ID: process.ID, Hostname: process.Hostname}
	known, found := s.latest[nsqd]
	if known.startTime == process.StartTime {
		return known.at
	}
	at := time.Now()
	if !found {
		at = at.Add(-min(uptimeAt(date, process.StartTime), maxUptime))
	}
	if s.latest == nil || len(s.latest) == maxHistories {
		s.latest = map[Identity]start{}
	}
	s.latest[nsqd] = start{startTime: process.StartTime, at: at}
	return at
}
