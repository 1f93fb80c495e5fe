package session_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// publishedPort is an HTTP port that responds at the announced address first. The embedded port is the source address.
type publishedPort struct {
	httpPort
	closed   atomic.Bool
	attempts atomic.Int64
}

func behindNAT() *publishedPort { return &publishedPort{httpPort: httpPort{delay: time.Hour}} }

func (p *publishedPort) Reach(context.Context, registry.ProducerInfo) (int64, bool, error) {
	if p.attempts.Add(1); p.closed.Load() {
		return 0, false, errors.New("connection refused")
	}
	return 1000 + p.startTime.Load(), false, nil
}

func TestVerificationIsRetriedUntilItSucceeds(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		port := behindNAT()
		port.closed.Store(true)
		m := startManager(t, session.Config{Cluster: f, Verifier: port})
		c := openSession(t, m, "h")
		time.Sleep(2 * time.Minute)
		check(t, "register", func() error { return c.Register("before", "") }, nil, 0)
		failed := port.attempts.Load()
		if failed < 8 || failed > 12 {
			t.Errorf("%d attempts in two minutes", failed)
		}
		port.closed.Store(false)
		time.Sleep(32 * time.Second)
		accept(t, c, name{"after", ""})
		time.Sleep(time.Minute)
		wantHeld(t, f, c.Producer(), name{"after", ""}, name{"before", ""})
		if more := port.attempts.Load() - failed; more != 1 || len(m.Unverified()) != 0 {
			t.Errorf("%d attempts since the port opened; unverified: %v", more, m.Unverified())
		}
	})
}

func TestRetriesEndWithTheConnection(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		port := behindNAT()
		port.closed.Store(true)
		openSession(t, startManager(t, session.Config{Cluster: f, Verifier: port}), "h").Close()
		if time.Sleep(time.Minute); port.attempts.Load() != 1 {
			t.Errorf("%d attempts", port.attempts.Load())
		}
	})
}

func TestAnnouncedAddressAloneReplacesNoConnection(t *testing.T) {
	for what, tt := range map[string]struct {
		atSource, restarted, refusedAtFirst bool
		mode                                session.WaitMode
		replaced                            bool
	}{
		"another client claims the address": {},
		"the same, and no client waits":     {mode: session.WaitNever},
		"the source address responds later": {atSource: true, replaced: true},
		"the nsqd has restarted":            {restarted: true, replaced: true},
		"a retry shows the restart":         {restarted: true, refusedAtFirst: true, replaced: true},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				port := behindNAT()
				if tt.atSource {
					port.delay = 10 * time.Millisecond
				}
				m := startManager(t, session.Config{Cluster: f, Verifier: port, WaitForCommit: tt.mode})
				old := openSession(t, m, "h")
				accept(t, old, name{"old", ""})
				if time.Sleep(5 * time.Second); tt.restarted {
					port.startTime.Add(1)
				}
				port.closed.Store(tt.refusedAtFirst)
				c := openSession(t, m, "h")
				port.closed.Store(false)
				time.Sleep(3 * time.Second)
				accept(t, c, name{"new", ""})
				time.Sleep(3 * time.Second)
				want := []name{{"new", ""}}
				if !tt.replaced {
					want = append(want, name{"old", ""})
				}
				wantHeld(t, f, c.Producer(), want...)
				c.Close()
				time.Sleep(3 * time.Second)
				wantShows(t, f, old, !tt.replaced)
			})
		})
	}
}

// The start time closes the sessions of earlier processes on all peers. A half-open connection must not get that of the
// next process, or its own session would outlive the restart.
func TestOnlyTheFirstAttemptCommitsTheStartTime(t *testing.T) {
	for refused, want := range map[bool]int64{false: 1000, true: 0} {
		run(t, func(t *testing.T, f *fake) {
			port := behindNAT()
			port.closed.Store(refused)
			openSession(t, startManager(t, session.Config{Cluster: f, Verifier: port}), "h")
			port.closed.Store(false)
			time.Sleep(5 * time.Second)
			var got int64
			for _, c := range f.committed() {
				if open, ok := c.(registry.OpenSession); ok {
					got = open.StartTime
				}
			}
			if got != want {
				t.Errorf("refused at first = %t: the start time is %d, want %d", refused, got, want)
			}
		})
	}
}

func TestWaitingListsVerifiedClientsThatWait(t *testing.T) {
	for what, tt := range map[string]struct {
		mode  session.WaitMode
		delay time.Duration
		want  []session.Unverified
	}{
		"verified at once": {session.WaitAuto, time.Millisecond, nil},
		"never":            {session.WaitNever, time.Hour, nil},
		"verified late": {
			session.WaitAuto, time.Second / 2, []session.Unverified{{Producer: "h:4150", Waited: time.Second / 2}},
		},
		"always": {session.WaitAlways, 0, []session.Unverified{{Producer: "h:4150", Waited: time.Second, Names: 2}}},
	} {
		run(t, func(t *testing.T, f *fake) {
			f.set(true, false)
			port := &httpPort{delay: tt.delay}
			m := startManager(t, session.Config{Cluster: f, WaitForCommit: tt.mode, Verifier: port})
			if err := openSession(t, m, "h").Register("t", "c"); err == nil {
				t.Errorf("%s: got OK without a commit", what)
			}
			if time.Sleep(3 * time.Second); !slices.Equal(m.Waiting(), tt.want) {
				t.Errorf("%s: got %+v, want %+v", what, m.Waiting(), tt.want)
			}
		})
	}
}
