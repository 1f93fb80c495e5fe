package session_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// Each test is an order of events that breaks a simpler way to keep the registry in
// line with nsqd.

// complete opens a session that has declared everything and was swept.
func complete(t *testing.T, f *fake, names ...name) conn {
	t.Helper()
	s := declare(t, f, names...)
	time.Sleep(5 * time.Second)
	ping(t, s)
	return s
}

// A REGISTER is in flight when nsqd withdraws the name. It is committed after a read
// barrier that found nothing of it.
func TestRegisterCommittedAfterUnregister(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := complete(t, f)
		f.set(true, false)
		check(t, "register", func() error { return s.Register("t", "") }, session.ErrUnavailable, limit)
		f.delay()
		f.set(true, true)
		check(t, "unregister", func() error { return s.Unregister("t", "") }, session.ErrUnavailable, limit)
		f.deliver()
		wantHeld(t, f, s.Producer())
	})
}

// nsqd declares a name while its removal is in flight.
func TestRegisterWhileTheNameIsRemoved(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := left(t, f, name{"t", "c"}, name{"old", ""})
		time.Sleep(5 * time.Second)
		f.be(func() { f.slow = true })
		ping(t, s)
		check(t, "register", func() error { return s.Register("t", "") }, session.ErrUnavailable, limit)
		f.be(func() { f.slow = false })
		wantHeld(t, f, s.Producer(), name{"t", ""})
	})
}

// Others have deleted the topic, and this peer's state still shows it.
func TestRegisterOfWhatOthersDeleted(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := complete(t, f, name{"t", ""})
		f.lag(true)
		f.commit(registry.DeleteTopic{Topic: "t"})
		f.set(false, true)
		check(t, "register", func() error { return s.Register("t", "") }, session.ErrUnavailable, 0)
		f.set(true, true)
		for range 2 {
			time.Sleep(10 * time.Second)
			ping(t, s)
		}
		wantHeld(t, f, s.Producer(), name{"t", ""})
	})
}

// A topic that others deleted stays deleted although nsqd still has it, also when the session is opened again.
func TestDeletedTopicStaysDeleted(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := complete(t, f, name{"t", "c"}, name{"u", ""})
		f.commit(registry.DeleteTopic{Topic: "t"})
		check(t, "another", func() error { return s.Register("v", "") }, nil, 0)
		for range 10 {
			time.Sleep(15 * time.Second)
			ping(t, s)
		}
		wantHeld(t, f, s.Producer(), name{"u", ""}, name{"v", ""})
		closeIt(f, s.Producer())
		time.Sleep(2 * time.Second)
		wantHeld(t, f, s.Producer(), name{"u", ""}, name{"v", ""})
	})
}

// The first connection is not open yet when a second one comes and goes.
func TestNoSessionIsLeftOver(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		f.set(true, false)
		first := openSession(t, m, "h")
		f.delay()
		second := openSession(t, m, "h")
		f.set(true, true)
		second.Close()
		first.Close()
		time.Sleep(5 * time.Second)
		f.deliver()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if open, ok := f.session("h:4150"); ok {
			t.Errorf("%v is open, and nobody's", open.ID)
		}
		if got := m.Stats(); got != (session.Stats{}) {
			t.Errorf("stats: %+v", got)
		}
	})
}

// nsqd comes back, with another version, while its session is being opened.
func TestTheLatestInformationIsShown(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		f.be(func() { f.slow = true })
		info := producer("h")
		openOf(t, m, info)
		info.Version = "1.3.1"
		openOf(t, m, info)
		f.be(func() { f.slow = false })
		synctest.Wait()
		f.look(func(v *store.View) {
			if got, _, _ := v.Producer(info.ID()); got.Version != info.Version {
				t.Errorf("the registry shows version %s", got.Version)
			}
		})
	})
}

// Two connections of one nsqd: the registry has what either declared.
func TestTwoConnections(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		first := openSession(t, m, "h")
		check(t, "first", func() error { return first.Register("first", "c") }, nil, 0)
		check(t, "both", func() error { return first.Register("both", "") }, nil, 0)
		second := openSession(t, m, "h")
		check(t, "both", func() error { return second.Register("both", "") }, nil, 0)
		check(t, "second", func() error { return second.Register("second", "") }, nil, 0)
		check(t, "withdrawn on one", func() error { return second.Unregister("both", "") }, nil, 0)
		time.Sleep(15 * time.Second)
		ping(t, second)
		all := []name{{"both", ""}, {"first", ""}, {"first", "c"}, {"second", ""}}
		wantHeld(t, f, first.Producer(), all...)
		first.Close() // half open until now
		wantHeld(t, f, first.Producer(), all...)
		time.Sleep(15 * time.Second)
		ping(t, second)
		wantHeld(t, f, first.Producer(), name{"second", ""})
		second.Close()
		wantHeld(t, f, first.Producer())
		if _, open := f.session("h:4150"); open {
			t.Error("the session is open")
		}
	})
}
