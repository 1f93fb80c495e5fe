package session_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lookupd/lookupd/session"
)

// short is the timeout of NSQ's own tests.
const short = 200 * time.Millisecond

func newQuietManager(t *testing.T, f *fake, timeout time.Duration) *session.Manager {
	t.Helper()
	return startManager(t, session.Config{InactiveTimeout: timeout, Cluster: f})
}

func ping(t *testing.T, s conn) {
	t.Helper()
	check(t, "ping", func() error { s.Ping(); return nil }, nil, 0)
	synctest.Wait()
}

func wantShows(t *testing.T, f *fake, s conn, want bool) {
	t.Helper()
	synctest.Wait()
	if got := f.shows(s.Producer()); got != want {
		t.Errorf("%s shows: %v, want %v", s.Producer(), got, want)
	}
}

func TestSilentIsHiddenUntilItsPing(t *testing.T) {
	for _, timeout := range []struct{ after, shows, hidden time.Duration }{
		{short, short, 250 * time.Millisecond},
		{0, 300 * time.Second, 301 * time.Second}, // the default
	} {
		t.Run(fmt.Sprint(timeout.after), func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				s := openSession(t, newQuietManager(t, f, timeout.after), "h")
				time.Sleep(timeout.shows)
				wantShows(t, f, s, true)
				time.Sleep(timeout.hidden - timeout.shows)
				wantShows(t, f, s, false)
				time.Sleep(10 * time.Minute)
				wantLog(t, f, "open/1, suspend/1")
				ping(t, s)
				wantShows(t, f, s, true)
				for range 10 {
					time.Sleep(timeout.shows)
					ping(t, s)
				}
				wantLog(t, f, "open/1, suspend/1, resume/1")
			})
		})
	}
}

func TestPingsWriteNothing(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newQuietManager(t, f, 0)
		sessions := make([]conn, 1000)
		for i := range sessions {
			sessions[i] = openSession(t, m, fmt.Sprint("h", i))
			check(t, "register", func() error { return sessions[i].Register("t", "c") }, nil, 0)
		}
		before, _ := f.proposed()
		for began := time.Now(); time.Since(began) < time.Hour; time.Sleep(15 * time.Second) {
			for _, s := range sessions {
				s.Ping()
			}
		}
		synctest.Wait()
		if after, _ := f.proposed(); after != before {
			t.Errorf("%d proposals in an hour of PINGs", after-before)
		}
	})
}

func TestSuspendIsTriedUntilItsOutcomeIsKnown(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := openSession(t, newQuietManager(t, f, short), "h")
		f.set(true, false)
		time.Sleep(250 * time.Millisecond)
		ping(t, s)
		f.set(true, true)
		wantLog(t, f, "open/1, suspend/1, resume/1")
		wantShows(t, f, s, true)
	})
}

// Every command shows that nsqd is alive.
func TestRegisterCountsAsPing(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := openSession(t, newQuietManager(t, f, short), "h")
		for i := range 10 {
			time.Sleep(short * 3 / 4)
			check(t, "register", func() error { return s.Register("t", "") }, nil, 0)
			if i%2 == 0 {
				check(t, "unregister", func() error { return s.Unregister("u", "") }, nil, 0)
			}
		}
		wantLog(t, f, "open/1, +t")
		time.Sleep(2 * short)
		wantShows(t, f, s, false)
		check(t, "while hidden", func() error { return s.Register("u", "") }, nil, 0)
		wantShows(t, f, s, true)
		wantHeld(t, f, s.Producer(), name{"t", ""}, name{"u", ""})
	})
}

func TestResumeIsTriedUntilItsOutcomeIsKnown(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := openSession(t, newQuietManager(t, f, short), "h")
		time.Sleep(time.Second)
		f.set(false, false)
		ping(t, s)
		time.Sleep(time.Minute) // silent again: what waits has become needless
		f.set(true, true)
		wantLog(t, f, "open/1, suspend/1")
		f.set(true, false)
		ping(t, s)
		f.set(true, true)
		wantLog(t, f, "open/1, suspend/1, resume/1")
		wantShows(t, f, s, true)
	})
}

func TestSilentBeforeItIsOpen(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.set(false, false)
		s := openSession(t, newQuietManager(t, f, short), "h")
		time.Sleep(time.Second)
		f.set(true, true)
		wantShows(t, f, s, false)
		ping(t, s)
		wantShows(t, f, s, true)
	})
}

func TestOpenedAgainWhileSilent(t *testing.T) {
	for _, lag := range []bool{false, true} {
		t.Run(fmt.Sprintf("lag=%v", lag), func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				s := openSession(t, newQuietManager(t, f, short), "h")
				check(t, "register", func() error { return s.Register("t", "") }, nil, 0)
				want := "open/1, +t, suspend/1, close/1, open/2, suspend/2, +t"
				if lag { // the SuspendSession is what finds the session closed
					want = "open/1, +t, close/1, suspend/1, open/2, suspend/2, +t"
				} else {
					time.Sleep(time.Second)
				}
				f.lag(lag)
				closeIt(f, s.Producer())
				time.Sleep(time.Second)
				wantLog(t, f, want)
				f.lag(false)
				wantShows(t, f, s, false)
				wantHeld(t, f, s.Producer(), name{"t", ""})
				ping(t, s)
				wantShows(t, f, s, true)
			})
		})
	}
}

func TestOpenedAgainWhenResumeIsRefused(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := openSession(t, newQuietManager(t, f, short), "h")
		time.Sleep(time.Second)
		f.lag(true)
		closeIt(f, s.Producer())
		ping(t, s)
		time.Sleep(short / 10)
		wantLog(t, f, "open/1, suspend/1, close/1, resume/1, open/2")
		wantShows(t, f, s, true)
	})
}

// A peer that stood still amid a check finds all its sessions silent. The PINGs are
// in its sockets.
func TestPeerThatStoodStill(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{InactiveTimeout: 10 * time.Second, Cluster: f})
		openSession(t, m, "silent")
		time.Sleep(5 * time.Second)
		s := openSession(t, m, "alive")
		time.Sleep(5100 * time.Millisecond)
		f.be(func() { f.stall = time.Minute })
		time.Sleep(time.Minute + 600*time.Millisecond)
		ping(t, s)
		time.Sleep(9 * time.Second)
		wantShows(t, f, s, true)
		wantLog(t, f, "open/1, open/2, suspend/1")
	})
}

func TestSessionsList(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newQuietManager(t, f, short)
		openSession(t, m, "b")
		time.Sleep(time.Second)
		a := openSession(t, m, "a")
		f.set(false, false)
		if err := a.Register("t", "c"); !errors.Is(err, session.ErrUnavailable) {
			t.Errorf("register: %v", err)
		}
		time.Sleep(time.Millisecond)
		want := []session.Status{
			{Producer: "a:4150", PingAge: time.Millisecond, Pending: 2},
			{Producer: "b:4150", PingAge: time.Second + time.Millisecond, Suspended: true},
		}
		want[0].ID.Seq, want[1].ID.Seq = 2, 1
		for i := range want {
			want[i].ID.Node, want[i].ID.Epoch = self, 1
		}
		if diff := cmp.Diff(want, m.Sessions()); diff != "" {
			t.Errorf("sessions (-want +got):\n%s", diff)
		}
		if got := m.Stats(); got.Sessions != 2 || got.Suspended != 1 {
			t.Errorf("stats: %+v", got)
		}
	})
}
