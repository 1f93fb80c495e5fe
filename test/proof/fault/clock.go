package fault

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
)

// ClockEnv names, to a lookupd from WithClock, the file that holds by
// how many seconds its wall clock is wrong.
const ClockEnv = "LOOKUPD_WALL_CLOCK"

// The sources that WithClock adds to the program and to package time.
var (
	//go:embed wallclock_main.go.txt
	clockMain string
	//go:embed wallclock_time.go.txt
	clockTime string
)

var clockEdits = []overlay.Edit{
	{File: "cmd/lookupd/wallclock.go", New: clockMain},
	{File: "$GOROOT/src/time/wallclock.go", New: clockTime},
	{File: "$GOROOT/src/time/time.go", Old: "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n", New: "$0\tsec += wallOffset.Load()\n"},
}

// WithClock returns p, a lookupd, with a wall clock that a Clock can move, and with further edits. The monotonic clock
// stays right.
func WithClock(p lab.Program, edits ...overlay.Edit) lab.Program {
	// The proof links dozens of these programs, which is much quicker without debug information.
	p.Flags = slices.Concat(p.Flags, []string{"-buildvcs=false", "-ldflags=-s -w"})
	p.Edits = slices.Concat(clockEdits, edits)
	return p
}

// Clock is the wall clock of one peer from WithClock.
type Clock struct{ path string }

// NewClock returns a clock that the peer is told by a file; it is right until
// Set is called.
func NewClock(path string) Clock { return Clock{path} }

// Env is the variable that the peer needs.
func (c Clock) Env() string { return ClockEnv + "=" + c.path }

// Set makes the clock wrong by a number of seconds from now on, also after
// a restart. The peer follows within some 20 ms.
func (c Clock) Set(seconds int64) error {
	next := c.path + ".next"
	if err := os.WriteFile(next, []byte(strconv.FormatInt(seconds, 10)), 0o600); err != nil {
		return err
	}
	return os.Rename(next, c.path)
}

func needsClocks(t *Target) string {
	if len(t.Clocks) == 0 {
		return "peers that were built with a wall clock to move"
	}
	return ""
}

const hour, day = int64(3600), int64(24 * 3600)

// jumpClock makes the wall clock of one peer, or of each its own, jump to and
// fro, and sets it right again.
func jumpClock(ctx context.Context, t *Target) (evidence string, err error) {
	victims := everyPeer(t, nil, nil)
	if t.Rand.IntN(2) == 0 {
		victims = victims[:1]
	}
	defer func() {
		for _, p := range victims {
			err = errors.Join(err, t.Clocks[p.Name()].Set(0))
		}
	}()
	var seen []string
	for range 1 + t.Rand.IntN(3) {
		jumps := map[*supervisor.Peer]int64{}
		for _, p := range victims {
			jumps[p] = []int64{hour, -hour, day, -day}[t.Rand.IntN(4)]
			if err := t.Clocks[p.Name()].Set(jumps[p]); err != nil {
				return "", err
			}
		}
		for _, p := range victims {
			if err := waitClock(ctx, p, jumps[p]); err != nil {
				return "", err
			}
			seen = append(seen, fmt.Sprintf("%s %+d s", p.Name(), jumps[p]))
		}
		if err := hold(ctx, t.between(300*time.Millisecond, 3*time.Second)); err != nil {
			return "", err
		}
	}
	slices.Sort(seen)
	return "seen in the answers' Date: " + strings.Join(seen, ", "), nil
}

// warpClock makes the wall clock of each peer run at a rate of its own, as seen
// in whole seconds: backwards, not at all, or too fast. Then it is right again.
func warpClock(ctx context.Context, t *Target) (evidence string, err error) {
	const step = 100 * time.Millisecond
	victims := everyPeer(t, nil, nil)
	defer func() {
		for _, p := range victims {
			err = errors.Join(err, t.Clocks[p.Name()].Set(0))
		}
	}()
	rates, offsets := map[*supervisor.Peer]int64{}, map[*supervisor.Peer]int64{}
	for _, p := range victims {
		rates[p] = []int64{-10, 0, 2, 10}[t.Rand.IntN(4)]
	}
	began, lasts := time.Now(), t.between(6*time.Second, 10*time.Second) // beyond what waitClock tolerates
	for time.Since(began) < lasts {
		for _, p := range victims {
			offsets[p] = int64(time.Since(began).Seconds() * float64(rates[p]-1))
			if err := t.Clocks[p.Name()].Set(offsets[p]); err != nil {
				return "", err
			}
		}
		if err := hold(ctx, step); err != nil {
			return "", err
		}
	}
	var seen []string
	for _, p := range victims {
		if err := waitClock(ctx, p, offsets[p]); err != nil {
			return "", err
		}
		seen = append(seen, fmt.Sprintf("%s at %d times the rate for %v, then off by %+d s", p.Name(), rates[p], lasts.Round(time.Millisecond), offsets[p]))
	}
	return strings.Join(seen, ", "), nil
}

// waitClock waits until a peer's answers show that its clock is wrong by so many
// seconds. Another fault may have stopped it meanwhile.
func waitClock(ctx context.Context, p *supervisor.Peer, want int64) error {
	const tolerance = 3 // Date has whole seconds, and an answer may take 2
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // it may be stopped
		defer cancel()
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL("/ping"), nil)
		if err != nil {
			return err
		}
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		response.Body.Close()
		date, err := http.ParseTime(response.Header.Get("Date"))
		if err != nil {
			return err
		}
		if off := int64(time.Until(date).Seconds()); off < want-tolerance || off > want+tolerance {
			return fmt.Errorf("%w: the clock of %s is off by %d s, want %d s", ErrNoEvidence, p.Name(), off, want)
		}
		return nil
	})
}
