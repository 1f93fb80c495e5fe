package session_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// registerTopics registers the topics t<from> to t<to-1>, and expects an immediate OK for each.
func registerTopics(t *testing.T, c conn, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		check(t, "register", func() error { return c.Register(fmt.Sprint("t", i), "") }, nil, 0)
		synctest.Wait()
	}
}

func TestShortcutConditions(t *testing.T) {
	withdrawElsewhere := func(t *testing.T, m *session.Manager, _ conn) {
		other := openSession(t, m, "h")
		check(t, "unregister", func() error { return other.Unregister("x", "") }, nil, 0)
	}
	for what, test := range map[string]struct {
		registered int
		then       func(*testing.T, *session.Manager, conn)
		shortcut   bool
	}{
		"ninth REGISTER":  {registered: 8, shortcut: true},
		"eighth REGISTER": {registered: 7},
		"old barrier":     {8, func(*testing.T, *session.Manager, conn) { time.Sleep(250 * time.Millisecond) }, false},
		"after PING":      {8, func(_ *testing.T, _ *session.Manager, c conn) { c.Ping() }, false},
		"after UNREGISTER": {8, func(t *testing.T, _ *session.Manager, c conn) {
			check(t, "unregister", func() error { return c.Unregister("x", "") }, nil, 0)
		}, false},
		"after a removal by another connection": {8, withdrawElsewhere, false},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := newManager(t, f, session.Limits{})
				c := openSession(t, m, "h")
				registerTopics(t, c, 0, test.registered)
				if test.then != nil {
					test.then(t, m, c)
				}
				f.be(func() { f.deaf = true }) // Only the shortcut can acknowledge a held name now.
				if err := c.Register("t0", ""); (err == nil) != test.shortcut {
					t.Errorf("got %v, want shortcut: %v", err, test.shortcut)
				}
			})
		})
	}
}

func TestShortcutRegisterSurvivesAnUnseenDelete(t *testing.T) {
	for _, outage := range []time.Duration{0, time.Minute} {
		run(t, func(t *testing.T, f *fake) {
			c := openSession(t, newManager(t, f, session.Limits{}), "h")
			registerTopics(t, c, 0, 8)
			f.lag(true)
			f.commit(registry.DeleteTopic{Topic: "t0"}, registry.DeleteTopic{Topic: "t1"})
			f.be(func() { f.deaf = true })
			registerTopics(t, c, 0, 1)
			time.Sleep(outage)
			f.be(func() { f.deaf = false })
			time.Sleep(21 * time.Millisecond)
			held := f.held(self, c.Producer())
			if !slices.Contains(held, name{"t0", ""}) || slices.Contains(held, name{"t1", ""}) {
				t.Errorf("after an outage of %v: held %v, want t0 but not t1", outage, held)
			}
		})
	}
}
