package session_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// leaves has an nsqd declare names, and disconnect.
func leaves(t *testing.T, m *session.Manager, host string, names ...name) {
	t.Helper()
	s := openSession(t, m, host)
	for _, n := range names {
		check(t, "register", func() error { return s.Register(n.topic, n.channel) }, nil, 0)
	}
	s.Close()
	synctest.Wait()
}

// TestReturning: the first name that an nsqd declares again after its restart brings all back. What it has
// lost goes soon after its last one.
func TestReturning(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		leaves(t, m, "h", name{"a", "c"}, name{"a", "d"}, name{"b", ""}, name{"lost", "c"}, name{"x#ephemeral", ""}, name{"deleted", ""})
		f.commit(registry.DeleteTopic{Topic: "deleted"})
		s := openSession(t, m, "h")
		wantHeld(t, f, s.Producer())
		before := f.entries()
		check(t, "register", func() error { return s.Register("new", "") }, nil, 0)
		check(t, "register", func() error { return s.Register("b", "") }, nil, 0)
		wantHeld(t, f, s.Producer(), name{"a", ""}, name{"a", "c"}, name{"a", "d"}, name{"b", ""}, name{"lost", ""}, name{"lost", "c"}, name{"new", ""})
		for _, n := range []name{{"a", ""}, {"a", "c"}, {"a", "d"}} {
			check(t, "register", func() error { return s.Register(n.topic, n.channel) }, nil, 0)
		}
		if entries := f.entries() - before; entries != 2 {
			t.Errorf("%d log entries: %s", entries, words(f))
		}
		time.Sleep(2500 * time.Millisecond)
		wantHeld(t, f, s.Producer(), name{"a", ""}, name{"a", "c"}, name{"a", "d"}, name{"b", ""}, name{"new", ""})
	})
}

// TestWithdrawnWhileReturning: what nsqd deletes before it has declared everything goes at once.
func TestWithdrawnWhileReturning(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		leaves(t, m, "h", name{"a", "c"}, name{"b", "c"})
		s := openSession(t, m, "h")
		check(t, "register", func() error { return s.Register("a", "c") }, nil, 0)
		check(t, "unregister", func() error { return s.Unregister("b", "") }, nil, 0)
		wantHeld(t, f, s.Producer(), name{"a", ""}, name{"a", "c"})
	})
}

// TestReturnsOnceMore: an nsqd that leaves before it has declared everything is still known whole.
func TestReturnsOnceMore(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		leaves(t, m, "h", name{"a", ""}, name{"b", ""}, name{"c", ""})
		leaves(t, m, "h", name{"a", ""})
		s := openSession(t, m, "h")
		check(t, "register", func() error { return s.Register("b", "") }, nil, 0)
		wantHeld(t, f, s.Producer(), name{"a", ""}, name{"b", ""}, name{"c", ""})
	})
}

// TestAdoptsAll: an nsqd with more names than one OpenSession takes over needs few log entries at its second
// peer. What it does not declare there goes.
func TestAdoptsAll(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		info := producer("h")
		other := registry.SessionID{Node: "other-00000000", Epoch: 1, Seq: 1}
		commands := []registry.Command{registry.OpenSession{Session: other, Producer: info}}
		for i := range registry.MaxAdopted + 1000 {
			commands = append(commands, registry.Register{Session: other, Producer: info.ID(), Topic: fmt.Sprintf("t%04d", i)})
		}
		f.commit(commands...)
		before := f.entries()
		s := openSession(t, m, "h")
		synctest.Wait()
		if held := len(f.held(self, info.ID())); held != registry.MaxAdopted+1000 {
			t.Errorf("%d names are held", held)
		}
		if entries := f.entries() - before; entries > 6 {
			t.Errorf("%d log entries", entries)
		}
		before = f.entries()
		s.Close() // lookups wait for each entry, so that one may not do too much
		synctest.Wait()
		if held, entries := len(f.held(self, info.ID())), f.entries()-before; held > 0 || entries < 20 {
			t.Errorf("%d names are held after %d log entries", held, entries)
		}

		s = openSession(t, m, "h")
		check(t, "register", func() error { return s.Register("t0001", "") }, nil, 0)
		time.Sleep(2500 * time.Millisecond)
		wantHeld(t, f, info.ID(), name{"t0001", ""})
	})
}

// TestNotReturning: another nsqd at the address inherits nothing, nor does one that has lost its data,
// comes late, or had more names than a peer may remember.
func TestNotReturning(t *testing.T) {
	for what, test := range map[string]struct {
		away     time.Duration
		hostname string
		first    string
		pinged   bool
		limit    int
	}{
		"another host":         {hostname: "other", first: "t1"},
		"another first name":   {first: "new"},
		"a name after a while": {first: "t1", pinged: true},
		"late":                 {away: 6 * time.Minute, first: "t1"},
		"too many":             {first: "t1", limit: 5},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := newManager(t, f, session.Limits{InAll: test.limit})
				names := []name{{"t1", ""}, {"t2", ""}, {"t3", ""}}
				leaves(t, m, "before", names...)
				leaves(t, m, "h", names...)
				time.Sleep(test.away)
				info := producer("h")
				if test.hostname != "" {
					info.Hostname = test.hostname
				}
				s, err := m.Open(info)
				if err != nil {
					t.Fatal(err)
				}
				if test.pinged {
					s.Ping()
				}
				if err := s.Register(test.first, ""); err != nil {
					t.Error(err)
				}
				wantHeld(t, f, info.ID(), name{test.first, ""})
			})
		})
	}
}

// lister is the HTTP port of all nsqds. Without topics it never responds.
type lister struct {
	topics map[string][]string
	delay  time.Duration
	calls  atomic.Int64
}

// listTopics returns a lister of the topics t<from> to t<to-1>, and of others.
func listTopics(from, to int, others ...string) *lister {
	l := &lister{topics: map[string][]string{}}
	for i := from; i < to; i++ {
		others = append(others, fmt.Sprint("t", i))
	}
	for _, topic := range others {
		l.topics[topic] = nil
	}
	return l
}

func (l *lister) ListNames(ctx context.Context, _ registry.ProducerInfo) (map[string][]string, error) {
	l.calls.Add(1)
	time.Sleep(l.delay)
	if l.topics == nil {
		<-ctx.Done()
	}
	return l.topics, ctx.Err()
}

func wantHeldCount(t *testing.T, f *fake, c conn, want int) {
	t.Helper()
	synctest.Wait()
	if got := len(f.held(self, c.Producer())); got != want {
		t.Errorf("%d names are held, want %d", got, want)
	}
}

func TestListedNamesAreCommittedInBulkAndSwept(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		limits := session.Limits{FromAddress: 1200, NewNames: 1200} // No name may count twice.
		m := startManager(t, session.Config{Cluster: f, NSQDs: listTopics(0, 1200), Limits: limits})
		c := openSession(t, m, "h")
		registerTopics(t, c, 0, 8)
		wantHeldCount(t, f, c, 1200)
		registerTopics(t, c, 8, 1100)
		if got := f.entries(); got > 14 {
			t.Errorf("%d log entries", got)
		}
		time.Sleep(2500 * time.Millisecond)
		wantHeldCount(t, f, c, 1100)
		if _, counted := m.MostDeclared(); counted != 1100 {
			t.Errorf("%d names count against the address", counted)
		}
	})
}

func TestListedNamesAreChecked(t *testing.T) {
	for what, test := range map[string]struct {
		nsqds  *lister
		limits session.Limits
		want   int
	}{
		"no response":      {&lister{}, session.Limits{}, 8},
		"another nsqd":     {listTopics(1, 50), session.Limits{}, 8},
		"invalid name":     {listTopics(0, 50, "a b"), session.Limits{}, 8},
		"connection limit": {listTopics(0, 50), session.Limits{Registrations: 49}, 8},
		"address limit":    {listTopics(0, 50), session.Limits{FromAddress: 49}, 8},
		"rate limit":       {listTopics(0, 50), session.Limits{NewNames: 20}, 20},
		"topic limit":      {listTopics(0, 50), session.Limits{Topics: 30}, 30},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				test.nsqds.delay = time.Millisecond
				m := startManager(t, session.Config{Cluster: f, NSQDs: test.nsqds, Limits: test.limits})
				c := openSession(t, m, "h")
				registerTopics(t, c, 0, 8)
				time.Sleep(time.Millisecond)
				wantHeldCount(t, f, c, test.want)
			})
		})
	}
}

func TestLateListDoesNotUndoRemovals(t *testing.T) {
	for _, byNSQD := range []bool{true, false} {
		run(t, func(t *testing.T, f *fake) {
			nsqds := listTopics(0, 50)
			nsqds.delay = time.Second
			c := openSession(t, startManager(t, session.Config{Cluster: f, NSQDs: nsqds}), "h")
			registerTopics(t, c, 0, 8)
			want := 49
			if byNSQD {
				check(t, "unregister", func() error { return c.Unregister("t0", "") }, nil, 0)
				want = 7
			} else {
				f.commit(registry.DeleteTopic{Topic: "t0"})
			}
			time.Sleep(time.Second)
			wantHeldCount(t, f, c, want)
		})
	}
}

func TestConcurrentFetchesAreBounded(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		nsqds := &lister{}
		m := startManager(t, session.Config{Cluster: f, NSQDs: nsqds})
		var last conn
		for i := range 17 {
			last = openSession(t, m, fmt.Sprint("h", i))
			registerTopics(t, last, 0, 9)
		}
		concurrent := nsqds.calls.Load()
		time.Sleep(3 * time.Second)
		registerTopics(t, last, 9, 12)
		if total := nsqds.calls.Load(); concurrent != 16 || total != 17 {
			t.Errorf("%d concurrent fetches and %d in all, want 16 and 17", concurrent, total)
		}
	})
}
