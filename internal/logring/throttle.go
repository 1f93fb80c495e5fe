package logring

import (
	"log/slog"
	"sync"
	"time"
)

// perSecond is how many lines each Throttle logs.
const perSecond = 10

// Throttle logs a few warnings a second and counts the others: clients cause
// them, and must not fill the log. Its methods may be called from any goroutine.
type Throttle struct {
	log  *slog.Logger
	said Repeats

	mu      sync.Mutex
	second  time.Time // when the current one began
	lines   int       // in it
	dropped int       // since the last line
}

// NewThrottle returns a Throttle that logs to log.
func NewThrottle(log *slog.Logger) *Throttle { return &Throttle{log: log} }

// Warn logs a warning, with the number of those that were not logged, or counts it.
func (t *Throttle) Warn(message string, args ...any) (logged bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now(); now.Sub(t.second) >= time.Second {
		t.second, t.lines = now, 0
	}
	if t.lines == perSecond {
		t.dropped++
		return false
	}
	t.lines++
	if t.dropped > 0 {
		args = append(args, "not_logged", t.dropped)
		t.dropped = 0
	}
	t.log.Warn(message, args...)
	return true
}

// WarnOnce is Warn for a line that is worth one in a minute. key tells which lines are alike.
func (t *Throttle) WarnOnce(key, message string, args ...any) {
	if !t.said.Seen(key) && !t.Warn(message, args...) {
		t.said.forget(key) // the next one is logged
	}
}

const (
	repeatAfter = time.Minute
	maxRepeats  = 256
)

// Repeats finds lines that are worth one in a minute: peers try again several times a
// second. Its zero value is ready, and its method may be called from any goroutine.
type Repeats struct {
	mu   sync.Mutex
	said map[string]time.Time
}

// Seen reports whether line was new less than a minute ago.
func (r *Repeats) Seen(line string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at, said := r.said[line]; said && time.Since(at) < repeatAfter {
		return true
	}
	if r.said == nil || len(r.said) >= maxRepeats {
		r.said = map[string]time.Time{}
	}
	r.said[line] = time.Now()
	return false
}

func (r *Repeats) forget(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.said, line)
}

// longestText is how much of what a client sent a log line holds.
const longestText = 128

// Clip cuts what a client sent to what a log line may hold. The log quotes it.
func Clip[T ~string](text T) string {
	if len(text) > longestText {
		return string(text[:longestText]) + "..."
	}
	return string(text)
}
