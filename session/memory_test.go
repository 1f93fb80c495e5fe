package session_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

const plentyOfMemory = 1 << 30

func startWithMemory(t *testing.T, f *fake) (*session.Manager, *atomic.Int64) {
	t.Helper()
	free := new(atomic.Int64)
	free.Store(plentyOfMemory)
	return startManager(t, session.Config{Cluster: f, FreeMemory: free, WaitForCommit: session.WaitNever}), free
}

func TestNamesDroppedForMemoryAreRegisteredAgain(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m, free := startWithMemory(t, f)
		c, idle := openSession(t, m, "h"), openSession(t, m, "idle")
		accept(t, c, name{"old", ""})
		time.Sleep(time.Second)
		free.Store(0)
		accept(t, c, name{"old", ""}) // A declared name needs no memory.
		check(t, "a new name", func() error { return c.Register("new", "c") }, session.ErrLimit, 0)
		time.Sleep(time.Minute)
		if c.Ping(); c.Evict() {
			t.Error("evicted while there is no memory")
		}
		wantHeld(t, f, c.Producer(), name{"old", ""})
		if stats := m.Stats(); stats.Refused != 1 || stats.DeclaredPending != 1 {
			t.Errorf("the dropped name is not reported: %+v", stats)
		}
		f.look(func(v *store.View) {
			if !v.Exists("new", "c") {
				t.Error("the next nsqd would create the topic without its channel")
			}
		})

		free.Store(plentyOfMemory)
		if dropped, complete := c.Evict(), idle.Evict(); !dropped || complete {
			t.Fatalf("evicted: %t with dropped names, %t without", dropped, complete)
		}
		c.Close()
		time.Sleep(15 * time.Second)
		wantHeld(t, f, c.Producer(), name{"old", ""})
		accept(t, openSession(t, m, "h"), name{"old", ""}, name{"new", "c"})
		time.Sleep(5 * time.Second)
		wantHeld(t, f, c.Producer(), name{"new", ""}, name{"new", "c"}, name{"old", ""})
		if stats := m.Stats(); stats.Refused != 0 || stats.DeclaredPending != 0 {
			t.Errorf("names are still reported: %+v", stats)
		}
	})
}

func TestDroppedNameDoesNotCountAsWithdrawn(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m, free := startWithMemory(t, f)
		accept(t, openSession(t, m, "h"), name{"t", ""})
		time.Sleep(5 * time.Second)
		free.Store(0)
		c := openSession(t, m, "h")
		check(t, "after a reconnect", func() error { return c.Register("t", "") }, session.ErrLimit, 0)
		time.Sleep(time.Minute)
		wantHeld(t, f, c.Producer(), name{"t", ""})
		if m.Local().All()[c.Producer()].Complete {
			t.Error("fallback responses would omit the nsqd")
		}
	})
}

func TestQueuedChangesCountAsMemory(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m, free := startWithMemory(t, f)
		c := openSession(t, m, "h")
		f.set(true, false)
		free.Store(1024) // This is room for two names.
		accept(t, c, name{"a", ""}, name{"b", ""})
		check(t, "register", func() error { return c.Register("c", "") }, session.ErrLimit, 0)
		check(t, "an unknown name", func() error { return c.Unregister("d", "") }, session.ErrLimit, 0)
		check(t, "a declared name", func() error { return c.Unregister("a", "") }, session.ErrAccepted, 0)
		f.set(true, true)
		time.Sleep(5 * time.Second)
		accept(t, c, name{"c", ""})
	})
}

func TestOnlyAsManyNSQDsRegisterAgainAsFit(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m, free := startWithMemory(t, f)
		first, second := openSession(t, m, "first"), openSession(t, m, "second")
		free.Store(0)
		for _, c := range []conn{first, second} {
			check(t, "register", func() error { return c.Register("t", "") }, session.ErrLimit, 0)
		}
		free.Store(512) // This is room for one name.
		if !first.Evict() || second.Evict() {
			t.Error("want only the first nsqd evicted")
		}
		time.Sleep(time.Minute) // The first one never returns.
		if !second.Evict() {
			t.Error("the memory is still reserved")
		}
	})
}
