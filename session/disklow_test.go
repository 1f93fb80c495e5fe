package session_test

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// nsqd connects again and declares a topic by its channels alone. The disk has no
// room for a new channel, but the topic exists and must show its producer.
func TestDiskLowTopicOfANewChannel(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.commit(registry.CreateTopic{Topic: "t"})
		f.setDiskLow(true)
		s := openSession(t, newManager(t, f, session.Limits{}), "h")
		check(t, "a new channel", func() error { return s.Register("t", "new") }, session.ErrDiskLow, 0)
		wantHeld(t, f, s.Producer(), name{"t", ""})
	})
}

// An ephemeral name went with the old connection of its only nsqd. It has to come back
// with the new one, or a live producer would vanish.
func TestDiskLowEphemeral(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.commit(registry.CreateTopic{Topic: "t"})
		f.setDiskLow(true)
		s := openSession(t, newManager(t, f, session.Limits{}), "h")
		check(t, "a topic", func() error { return s.Register("e#ephemeral", "") }, nil, 0)
		check(t, "a channel of it", func() error { return s.Register("e#ephemeral", "c") }, nil, 0)
		check(t, "a channel", func() error { return s.Register("t", "e#ephemeral") }, nil, 0)
		check(t, "a channel of a new topic", func() error { return s.Register("new", "e#ephemeral") }, session.ErrDiskLow, 0)
		wantHeld(t, f, s.Producer(), name{"e#ephemeral", ""}, name{"e#ephemeral", "c"}, name{"t", ""}, name{"t", "e#ephemeral"})
	})
}

// The channel is withdrawn before there is space. Its topic is not.
func TestDiskLowWithdrawnChannel(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.setDiskLow(true)
		s := openSession(t, newManager(t, f, session.Limits{}), "h")
		check(t, "register", func() error { return s.Register("t", "c") }, session.ErrDiskLow, 0)
		check(t, "unregister", func() error { return s.Unregister("t", "c") }, nil, 0)
		f.setDiskLow(false)
		time.Sleep(2 * time.Second)
		wantHeld(t, f, s.Producer(), name{"t", ""})
	})
}

// A name that waits for disk space counts as pending from its first refusal, however often it is retried.
func TestDiskLowNameAges(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.setDiskLow(true)
		m := newManager(t, f, session.Limits{})
		s := openSession(t, m, "h")
		check(t, "register", func() error { return s.Register("t", "") }, session.ErrDiskLow, 0)
		const wait = 12 * time.Second
		time.Sleep(wait)
		if stats := m.Stats(); stats.PendingFor < wait {
			t.Errorf("after %v without disk space: %+v", wait, stats)
		}
		f.setDiskLow(false)
		time.Sleep(2 * time.Second)
		if stats := m.Stats(); stats.DeclaredPending != 0 || stats.PendingFor != 0 {
			t.Errorf("with disk space: %+v", stats)
		}
	})
}

// The topic exists, and this peer's state does not show it yet.
func TestDiskLowAndLagging(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := openSession(t, newManager(t, f, session.Limits{}), "h")
		f.setDiskLow(true)
		f.lag(true)
		f.commit(registry.CreateTopic{Topic: "t"})
		check(t, "register", func() error { return s.Register("t", "") }, nil, 0)
		wantHeld(t, f, s.Producer(), name{"t", ""})
	})
}

// A peer whose disk has space creates the topic later.
func TestDiskLowAndCreatedElsewhere(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		s := openSession(t, newManager(t, f, session.Limits{}), "h")
		f.setDiskLow(true)
		check(t, "register", func() error { return s.Register("t", "") }, session.ErrDiskLow, 0)
		f.commit(registry.CreateTopic{Topic: "t"})
		time.Sleep(16 * time.Second)
		wantHeld(t, f, s.Producer(), name{"t", ""})
	})
}

// Disk space is there again, and another connection declares the name, too, before
// the first one has its answer.
func TestRefusedIsNotOK(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // the next round begins before the answer is read
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		one, two := openSession(t, m, "h"), openSession(t, m, "h")
		f.be(func() { f.diskLow, f.deaf = true, true })
		answer := make(chan error, 1)
		go func() { answer <- one.Register("t", "") }()
		synctest.Wait()
		go func() { _ = two.Register("t", "") }()
		synctest.Wait()
		f.be(func() { f.deaf, f.stall = false, limit/8 })
		synctest.Wait()
		f.be(func() { f.diskLow, f.slow = false, true })
		if err := <-answer; err == nil {
			t.Error("OK, and nothing is committed")
		}
		f.be(func() { f.slow = false })
		wantHeld(t, f, one.Producer(), name{"t", ""})
	})
}
