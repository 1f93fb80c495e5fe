package session_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// httpPort is the HTTP port of all nsqds.
type httpPort struct {
	delay     time.Duration
	err       error
	startTime atomic.Int64
	inFlight  atomic.Int64
}

func (p *httpPort) Verify(ctx context.Context, _ registry.ProducerInfo) (int64, error) {
	p.inFlight.Add(1)
	defer p.inFlight.Add(-1)
	select {
	case <-time.After(p.delay):
		return 1000 + p.startTime.Load(), p.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (p *httpPort) Reach(ctx context.Context, client registry.ProducerInfo) (int64, bool, error) {
	startTime, err := p.Verify(ctx, client)
	return startTime, true, err
}

func (p *httpPort) Responds(ctx context.Context, nsqd registry.ProducerInfo, startTime int64) bool {
	got, err := p.Verify(ctx, nsqd)
	return err == nil && got == startTime
}

// accept registers names on a verified connection.
func accept(t *testing.T, c conn, names ...name) {
	t.Helper()
	synctest.Wait() // IDENTIFY may have been committed just before the verification finished.
	for _, n := range names {
		check(t, "register", func() error { return c.Register(n.topic, n.channel) }, session.ErrAccepted, 0)
	}
}

func TestWhoWaitsForTheCommit(t *testing.T) {
	refused := errors.New("connection refused")
	for what, tt := range map[string]struct {
		mode       session.WaitMode
		port       *httpPort
		want       error
		identify   time.Duration
		unverified int
	}{
		"verified nsqd": {
			session.WaitAuto, &httpPort{delay: time.Millisecond}, session.ErrAccepted,
			time.Millisecond, 0,
		},
		"script":               {session.WaitAuto, &httpPort{err: refused}, nil, 0, 1},
		"blocked port":         {session.WaitAuto, &httpPort{delay: time.Hour}, nil, 20 * time.Millisecond, 1},
		"verified with always": {session.WaitAlways, &httpPort{}, nil, 0, 0},
		"blocked with never":   {session.WaitNever, &httpPort{delay: time.Hour}, session.ErrAccepted, 0, 0},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := startManager(t, session.Config{Cluster: f, WaitForCommit: tt.mode, Verifier: tt.port})
				var c conn
				check(t, "identify", func() error { c = openSession(t, m, "h"); return nil }, nil, tt.identify)
				check(t, "register", func() error { return c.Register("t", "c") }, tt.want, 0)
				time.Sleep(5 * time.Millisecond)
				wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "c"})
				check(t, "unregister", func() error { return c.Unregister("t", "c") }, tt.want, 0)
				time.Sleep(3 * time.Second)
				wantHeld(t, f, c.Producer(), name{"t", ""})
				if got := m.Unverified(); len(got) != tt.unverified {
					t.Errorf("unverified: %+v", got)
				}
			})
		})
	}
}

func TestClientThatIdentifiesAsNSQDNeverWaits(t *testing.T) {
	for what, tt := range map[string]struct {
		mode session.WaitMode
		port *httpPort
		want error
	}{
		"blocked port": {session.WaitAuto, &httpPort{delay: time.Hour}, session.ErrAccepted},
		"closed port":  {session.WaitAuto, &httpPort{err: errors.New("connection refused")}, session.ErrAccepted},
		"with always":  {session.WaitAlways, &httpPort{}, nil},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := startManager(t, session.Config{Cluster: f, WaitForCommit: tt.mode, Verifier: tt.port})
				var c conn
				check(t, "identify", func() error { c = openAs(t, m, producer("h"), true); return nil }, nil, 0)
				check(t, "register", func() error { return c.Register("t", "c") }, tt.want, 0)
				time.Sleep(3 * time.Second)
				check(t, "unregister", func() error { return c.Unregister("t", "c") }, tt.want, 0)
				time.Sleep(time.Second)
				wantHeld(t, f, c.Producer(), name{"t", ""})
				if got := m.Waiting(); len(got) > 0 != (tt.want == nil) {
					t.Errorf("the waiting clients are %+v", got)
				}
			})
		})
	}
}

func TestVerificationEndsTheWait(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.set(true, false)
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{delay: 300 * time.Millisecond}})
		c := openSession(t, m, "h")
		check(t, "register", func() error { return c.Register("t", "") }, session.ErrAccepted, 100*time.Millisecond)
		f.set(true, true)
		wantHeld(t, f, c.Producer(), name{"t", ""})
	})
}

func TestConcurrentVerificationsAreBounded(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		port := &httpPort{delay: time.Hour}
		m := startManager(t, session.Config{Cluster: f, Verifier: port, WaitForCommit: session.WaitNever})
		for i := range 300 {
			openSession(t, m, fmt.Sprint("h", i))
		}
		if synctest.Wait(); port.inFlight.Load() != 256 {
			t.Errorf("%d requests at once", port.inFlight.Load())
		}
		if time.Sleep(2100 * time.Millisecond); port.inFlight.Load() != 0 {
			t.Errorf("%d requests after the timeout", port.inFlight.Load())
		}
		for range 5 {
			if time.Sleep(time.Second); port.inFlight.Load() > 128 {
				t.Errorf("%d retries at once", port.inFlight.Load())
			}
		}
	})
}

// The changes take 2 s, and a log entry has at most 256 of them.
func TestAcceptedChangesAreBatched(t *testing.T) {
	for channel, maxEntries := range map[string]int{"c%d": 28, "c%d#ephemeral": 10} {
		run(t, func(t *testing.T, f *fake) {
			c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
			time.Sleep(3 * time.Second) // The initial registration is over.
			for i := range 2000 {
				accept(t, c, name{"t", fmt.Sprintf(channel, i)})
				time.Sleep(time.Millisecond)
			}
			time.Sleep(time.Second)
			if entries, held := f.entries(), len(f.held(self, c.Producer())); entries > maxEntries || held != 2001 {
				t.Errorf("%s: %d names in %d entries", channel, held, entries)
			}
		})
	}
}

func TestLargeInitialRegistrationIsCommittedWithinASecond(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
		for i := range 1000 {
			accept(t, c, name{fmt.Sprint("t", i), ""})
			time.Sleep(100 * time.Microsecond)
		}
		time.Sleep(200 * time.Millisecond)
		first := len(f.held(self, c.Producer()))
		time.Sleep(time.Second)
		if all := len(f.held(self, c.Producer())); first < 100 || all != 1000 {
			t.Errorf("%d names are committed at first, and %d in the end", first, all)
		}
	})
}

func TestNewTopicIsNotDelayedByEphemeralChannels(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
		accept(t, c, name{"t", ""})
		time.Sleep(time.Second)
		accept(t, c, name{"t", "e#ephemeral"}, name{"u", "e#ephemeral"})
		time.Sleep(5 * time.Millisecond)
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "e#ephemeral"}, name{"u", ""}, name{"u", "e#ephemeral"})
	})
}

func TestRecreatedTopicLosesItsTombstone(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
		accept(t, c, name{"t", "a"}, name{"t", "b"})
		time.Sleep(time.Second)
		f.commit(registry.Tombstone{Topic: "t", Node: producer("h").HTTPAddress()})
		check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
		accept(t, c, name{"t", "a"})
		time.Sleep(time.Second)
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "a"})
		f.look(func(v *store.View) {
			if topic, _ := v.Topic("t"); len(topic.Producers) != 1 {
				t.Error("lookups omit the nsqd")
			}
		})
	})
}

func TestLimitAtTheCommitIsReported(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}, Limits: session.Limits{Topics: 1}})
		accept(t, openSession(t, m, "h"), name{"t", ""}, name{"u", ""})
		if time.Sleep(5 * time.Second); m.Stats().Refused != 1 {
			t.Errorf("stats: %+v", m.Stats())
		}
	})
}

// The first connection stays half open while the nsqd connects again without one of its topics.
func TestNewestConnectionReplacesOlderOnes(t *testing.T) {
	for what, tt := range map[string]struct {
		restarted bool
		delay     time.Duration // delay is that of the verification.
		gone      time.Duration
	}{
		"same process":               {false, 0, 2100 * time.Millisecond},
		"new process":                {true, 0, 5 * time.Millisecond},
		"new process, verified late": {true, 100 * time.Millisecond, 100 * time.Millisecond},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				port := &httpPort{delay: tt.delay}
				m := startManager(t, session.Config{Cluster: f, Verifier: port})
				old := openSession(t, m, "h")
				time.Sleep(time.Second)
				accept(t, old, name{"kept", ""}, name{"lost", ""})
				if time.Sleep(time.Minute); tt.restarted {
					port.startTime.Add(1)
				}
				c := openSession(t, m, "h")
				if err := c.Register("kept", ""); err != nil && !errors.Is(err, session.ErrAccepted) {
					t.Fatal(err)
				}
				time.Sleep(tt.gone)
				wantHeld(t, f, c.Producer(), name{"kept", ""})
				time.Sleep(time.Minute)
				wantHeld(t, f, c.Producer(), name{"kept", ""})
				c.Close()
				wantShows(t, f, c, false)
			})
		})
	}
}

func TestReplacedConnectionThatIsAliveCountsAgain(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		first := openSession(t, m, "h")
		accept(t, first, name{"first", ""})
		time.Sleep(time.Second)
		second := openSession(t, m, "h")
		accept(t, second, name{"second", ""})
		for range 3 {
			time.Sleep(15 * time.Second)
			first.Ping()
			second.Ping()
			time.Sleep(3 * time.Second)
			wantHeld(t, f, first.Producer(), name{"first", ""}, name{"second", ""})
		}
	})
}

// A peer that was frozen reads its sockets in any order, so the IDENTIFY of a connection that nsqd has given up can
// come after that of the live one.
func TestAbandonedConnectionDoesNotReplaceTheLiveOne(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		live := openSession(t, m, "h")
		accept(t, live, name{"t", ""})
		openSession(t, m, "h").Close()
		time.Sleep(3 * time.Second)
		wantHeld(t, f, live.Producer(), name{"t", ""})
	})
}

func TestReplacedConnectionKeepsItsUncommittedNames(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		f.set(false, false)
		first := openSession(t, m, "h")
		time.Sleep(time.Second)
		accept(t, first, name{"t", "c"})
		second := openSession(t, m, "h")
		time.Sleep(3 * time.Second)
		second.Close()
		time.Sleep(15 * time.Second)
		first.Ping()
		f.set(true, true)
		time.Sleep(3 * time.Second)
		wantHeld(t, f, first.Producer(), name{"t", ""}, name{"t", "c"})
	})
}

// The start time arrives after the first commit, which this peer has not applied yet. Opening the session again drops
// the names of the previous process, and with them the new ones.
func TestLateVerificationKeepsNamesThatTheStateDoesNotShowYet(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		port := &httpPort{delay: 100 * time.Millisecond}
		m := startManager(t, session.Config{Cluster: f, Verifier: port, WaitForCommit: session.WaitNever})
		openSession(t, m, "h")
		time.Sleep(10 * time.Second)
		port.startTime.Add(1)
		f.lag(true)
		c := openSession(t, m, "h")
		accept(t, c, name{"t", "c"})
		time.Sleep(5 * time.Second)
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "c"})
	})
}
