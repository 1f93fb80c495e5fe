package session_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// socket is the peer's end of a connection.
type socket struct {
	rto                    time.Duration
	closed, unacknowledged atomic.Bool
	written, acked         atomic.Uint64
}

func (s *socket) state() tcp.State {
	return tcp.State{
		Closed: s.closed.Load(), Unacknowledged: s.unacknowledged.Load(), RTO: s.rto,
		BytesWritten: s.written.Load(), BytesAcked: s.acked.Load(),
	}
}

// connectBeforeDeletion opens a connection, and then deletes channel c of topic t through another peer.
func connectBeforeDeletion(t *testing.T, f *fake, mode session.WaitMode, s *socket) (*session.Manager, conn) {
	t.Helper()
	m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}, WaitForCommit: mode})
	c := openSession(t, m, "h")
	c.WatchSocket(s.state)
	time.Sleep(10 * time.Second)
	f.commit(registry.CreateChannel{Topic: "t", Channel: "c"}, registry.DeleteChannel{Topic: "t", Channel: "c"})
	time.Sleep(10 * time.Second)
	return m, c
}

// The FIN follows a retransmitted REGISTER after one round trip.
func TestRetransmittedRegisterDoesNotUndoADeletion(t *testing.T) {
	for _, mode := range []session.WaitMode{session.WaitAuto, session.WaitAlways} {
		for _, rtt := range []time.Duration{0, 10 * time.Millisecond, 300 * time.Millisecond, 2 * time.Second} {
			t.Run(fmt.Sprint(mode, " ", rtt), func(t *testing.T) {
				run(t, func(t *testing.T, f *fake) {
					s := &socket{rto: rtt + 200*time.Millisecond}
					m, c := connectBeforeDeletion(t, f, mode, s)
					time.AfterFunc(rtt, func() { s.closed.Store(true) })
					if err := c.Register("t", "c"); err == nil {
						t.Error("the response is OK")
					}
					wantChannels(t, f, m)
					time.Sleep(rtt)
					wantChannels(t, f, m)
					c.Close()
					time.Sleep(time.Minute)
					wantChannels(t, f, m)
				})
			})
		}
	}
}

func TestLiveClientRegistersADeletedNameAgain(t *testing.T) {
	const rto = 200 * time.Millisecond
	for what, tt := range map[string]struct {
		mode      session.WaitMode
		rto, took time.Duration
		want      error
	}{
		"verified":     {session.WaitAuto, rto, 0, session.ErrAccepted},
		"waiting":      {session.WaitAlways, rto, rto, nil},
		"very far off": {session.WaitAlways, time.Second, 800 * time.Millisecond, session.ErrUnavailable},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				_, c := connectBeforeDeletion(t, f, tt.mode, &socket{rto: tt.rto})
				check(t, "register", func() error { return c.Register("t", "c") }, tt.want, tt.took)
				time.Sleep(tt.rto)
				wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "c"})
			})
		})
	}
}

// The link fails again between a retransmitted REGISTER and its FIN.
func TestRegisterWaitsUntilItsResponseIsAcknowledged(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := &socket{rto: 200 * time.Millisecond}
		m, c := connectBeforeDeletion(t, f, session.WaitAuto, s)
		accept(t, c, name{"t", "c"})
		s.unacknowledged.Store(true)
		time.Sleep(10 * time.Second)
		wantChannels(t, f, m)
		s.unacknowledged.Store(false)
		time.Sleep(2 * s.rto)
		wantChannels(t, f, m, "c")
	})
}

// A busy client always has a response in flight. Only the acknowledgement of a recent one shows that it is alive.
func TestBusyClientRegistersADeletedNameAgain(t *testing.T) {
	const earlier = 100 // These bytes were written before the REGISTER arrived.
	for acked, want := range map[uint64][]string{earlier: nil, earlier + 1: {"c"}} {
		run(t, func(t *testing.T, f *fake) {
			s := &socket{rto: 200 * time.Millisecond}
			m, c := connectBeforeDeletion(t, f, session.WaitAuto, s)
			s.unacknowledged.Store(true)
			s.written.Store(earlier)
			accept(t, c, name{"t", "c"})
			time.Sleep(s.rto / 2)
			s.written.Store(2 * earlier)
			s.acked.Store(acked)
			time.Sleep(s.rto)
			wantChannels(t, f, m, want...)
		})
	}
}

// A client that does not wait for responses has left several commands behind.
func TestPipelinedRegisterDoesNotUndoADeletion(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := &socket{rto: 200 * time.Millisecond}
		m, c := connectBeforeDeletion(t, f, session.WaitAlways, s)
		check(t, "first", func() error { return c.Register("u", "") }, nil, 0)
		s.unacknowledged.Store(true)
		time.AfterFunc(10*time.Millisecond, func() { s.closed.Store(true) })
		check(t, "second", func() error { return c.Register("t", "c") }, session.ErrUnavailable, s.rto)
		c.Close()
		time.Sleep(time.Minute)
		wantChannels(t, f, m)
	})
}

func TestOnlyASuspectRegisterWaits(t *testing.T) {
	for what, tt := range map[string]struct {
		before  func(conn)
		channel string
	}{
		"another name":        {func(conn) {}, "d"},
		"after a PING":        {conn.Ping, "c"},
		"after an UNREGISTER": {func(c conn) { _ = c.Unregister("t", "c") }, "c"},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m, c := connectBeforeDeletion(t, f, session.WaitAlways, &socket{rto: time.Minute})
				tt.before(c)
				check(t, "register", func() error { return c.Register("t", tt.channel) }, nil, 0)
				wantChannels(t, f, m, tt.channel)
			})
		})
	}
}

func TestWithdrawnSuspectIsNotCreated(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m, c := connectBeforeDeletion(t, f, session.WaitAuto, &socket{rto: 200 * time.Millisecond})
		accept(t, c, name{"t", "c"})
		check(t, "unregister", func() error { return c.Unregister("t", "c") }, session.ErrAccepted, 0)
		time.Sleep(time.Minute)
		wantChannels(t, f, m)
	})
}

func TestTopicOfAWithdrawnSuspectIsRegistered(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		_, c := connectBeforeDeletion(t, f, session.WaitAuto, &socket{rto: 200 * time.Millisecond})
		f.commit(registry.DeleteTopic{Topic: "t"})
		accept(t, c, name{"t", "c"})
		check(t, "unregister", func() error { return c.Unregister("t", "c") }, session.ErrAccepted, 0)
		time.Sleep(time.Second)
		wantHeld(t, f, c.Producer(), name{"t", ""})
	})
}

// Another client creates the name while the REGISTER waits, and the peer is slow to apply its own commands.
func TestWaitingRegisterIsProposedOnce(t *testing.T) {
	for _, offset := range []time.Duration{0, 500 * time.Millisecond} { // A check falls into one of the waits.
		run(t, func(t *testing.T, f *fake) {
			_, c := connectBeforeDeletion(t, f, session.WaitAlways, &socket{rto: 700 * time.Millisecond})
			time.Sleep(offset)
			time.AfterFunc(10*time.Millisecond, func() {
				f.commit(registry.CreateChannel{Topic: "t", Channel: "c"})
				f.lag(true)
			})
			check(t, "register", func() error { return c.Register("t", "c") }, nil, 700*time.Millisecond)
			wantRegisteredOnce(t, f)
		})
	}
}

// The client is too far away to get its OK, so its REGISTER is confirmed in the background.
func TestSuspectRegisterIsProposedOnce(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		_, c := connectBeforeDeletion(t, f, session.WaitAlways, &socket{rto: 2 * time.Second})
		check(t, "register", func() error { return c.Register("t", "c") }, session.ErrUnavailable, 800*time.Millisecond)
		f.commit(registry.CreateChannel{Topic: "t", Channel: "c"})
		f.lag(true)
		time.Sleep(3 * time.Second)
		wantRegisteredOnce(t, f)
	})
}

// Each delete overtakes the waiting REGISTER again, and starts a new wait.
func TestWaitingRegisterOutlastsSeveralDeletions(t *testing.T) {
	const rto = 200 * time.Millisecond
	run(t, func(t *testing.T, f *fake) {
		_, c := connectBeforeDeletion(t, f, session.WaitAlways, &socket{rto: rto})
		for _, delay := range []time.Duration{rto / 2, 3 * rto / 2} {
			time.AfterFunc(delay, func() {
				f.commit(registry.DeleteTopic{Topic: "t"}, registry.CreateTopic{Topic: "t"})
			})
		}
		check(t, "register", func() error { return c.Register("t", "c") }, nil, 3*rto)
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "c"})
	})
}

// wantRegisteredOnce checks that the log has exactly one Register of channel c.
func wantRegisteredOnce(t *testing.T, f *fake) {
	t.Helper()
	registers := 0
	for _, command := range f.committed() {
		if r, ok := command.(registry.Register); ok && r.Channel == "c" {
			registers++
		}
	}
	if registers != 1 {
		t.Errorf("the channel was registered %d times", registers)
	}
}
