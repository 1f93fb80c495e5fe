package session_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

const other registry.NodeID = "b-00000002"

// restart ends the peer's manager as its process ends: no session is closed.
func restart(t *testing.T, f *fake, old *session.Manager, epoch uint64) *session.Manager {
	t.Helper()
	old.Close()
	return startManager(t, session.Config{Epoch: epoch, Cluster: f})
}

// left opens a session on a peer that was restarted, with names held since before.
func left(t *testing.T, f *fake, names ...name) conn {
	t.Helper()
	m := newManager(t, f, session.Limits{})
	s := openSession(t, m, "h")
	for _, n := range names {
		check(t, "register", func() error { return s.Register(n.topic, n.channel) }, nil, 0)
	}
	return openSession(t, restart(t, f, m, 2), "h")
}

// haunt makes this peer hold a name that no session declares.
func haunt(f *fake, p registry.ProducerID, topic string) {
	open, _ := f.session(p)
	f.commit(registry.Register{Session: open.ID, Producer: p, Topic: topic})
}

func TestSweep(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := left(t, f, name{"a", "c"}, name{"a", "d"}, name{"a", "e#ephemeral"}, name{"b", "c"}, name{"b", "d"}, name{"x#ephemeral", "c"})
		elsewhere := registry.SessionID{Node: other, Epoch: 1, Seq: 1}
		f.commit(
			registry.OpenSession{Session: elsewhere, Producer: producer("h")},
			registry.Register{Session: elsewhere, Producer: s.Producer(), Topic: "b", Channel: "d"},
		)
		check(t, "register", func() error { return s.Register("a", "c") }, nil, 0)
		before := len(f.committed())
		time.Sleep(1400 * time.Millisecond)
		if got := len(f.committed()) - before; got != 0 {
			t.Errorf("swept before its time: %s", words(f))
		}
		time.Sleep(time.Second)
		wantHeld(t, f, s.Producer(), name{"a", ""}, name{"a", "c"})
		if got := len(f.held(other, s.Producer())); got != 2 {
			t.Errorf("the other peer holds %d names", got)
		}
		if got := len(f.committed()) - before; got != 4 { // a d, a e#ephemeral, b, x#ephemeral
			t.Errorf("%d commands: %s", got, words(f))
		}
	})
}

func TestSweepOfNothingWritesNothing(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		names := make([]name, 100)
		for i := range names {
			names[i] = name{fmt.Sprint("t", i), "c"}
		}
		s := left(t, f, names...)
		before := len(f.committed())
		for _, n := range names {
			check(t, "register", func() error { return s.Register(n.topic, n.channel) }, nil, 0)
		}
		for range 100 {
			time.Sleep(15 * time.Second)
			ping(t, s)
		}
		if got := len(f.committed()); got != before {
			t.Errorf("%d commands", got-before)
		}
	})
}

// A busy nsqd never pauses for long. Its first PING shows that it has registered everything.
func TestSteadyRegistersDoNotPostponeTheSweep(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := left(t, f, name{"old", ""}, name{"t", ""})
		s.Ping() // nsqd up to 1.0.0-compat sends this before its names.
		stayBusy := func(seconds int) {
			for range seconds {
				check(t, "register", func() error { return s.Register("t", "") }, nil, 0)
				time.Sleep(time.Second)
			}
		}
		stayBusy(15)
		wantHeld(t, f, s.Producer(), name{"old", ""}, name{"t", ""})
		s.Ping()
		stayBusy(2)
		wantHeld(t, f, s.Producer(), name{"t", ""})
		f.look(func(v *store.View) {
			if a, _ := v.Absence("old"); !a.Lost {
				t.Errorf("a swept topic counts as deleted on its nsqd: %+v", a)
			}
		})
	})
}

func TestSweepOncePerOpening(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := left(t, f, name{"old", ""})
		time.Sleep(5 * time.Second)
		ping(t, s)
		wantHeld(t, f, s.Producer())
		haunt(f, s.Producer(), "ghost")
		check(t, "register", func() error { return s.Register("t", "") }, nil, 0)
		time.Sleep(time.Minute)
		ping(t, s)
		wantHeld(t, f, s.Producer(), name{"ghost", ""}, name{"t", ""})
	})
}

func TestSweepOfWhatWasDeletedMeanwhile(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := left(t, f, name{"t", "c"}, name{"u", "c"}, name{"x#ephemeral", ""})
		f.commit(registry.DeleteTopic{Topic: "t"}, registry.DeleteChannel{Topic: "u", Channel: "c"}, registry.DeleteTopic{Topic: "x#ephemeral"})
		check(t, "register", func() error { return s.Register("u", "") }, nil, 0)
		before := len(f.committed())
		time.Sleep(5 * time.Second)
		ping(t, s)
		if got := len(f.committed()) - before; got != 0 {
			t.Errorf("%d commands: %s", got, words(f))
		}
	})
}

func TestSweepOfManyNames(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := openSession(t, newManager(t, f, session.Limits{}), "h")
		open, _ := f.session(s.Producer())
		var commands []registry.Command
		for i := range 700 {
			commands = append(commands,
				registry.Register{Session: open.ID, Producer: s.Producer(), Topic: fmt.Sprint("t", i), Channel: "c"},
				registry.Register{Session: open.ID, Producer: s.Producer(), Topic: "big", Channel: fmt.Sprint("c", i)})
		}
		f.commit(commands...)
		check(t, "register", func() error { return s.Register("big", "") }, nil, 0)
		time.Sleep(5 * time.Second)
		ping(t, s)
		wantHeld(t, f, s.Producer(), name{"big", ""})
	})
}
