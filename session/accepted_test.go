package session_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// lookupTimeout is how long a batch may delay lookups in these tests.
const lookupTimeout = 500 * time.Millisecond

// startAccepting starts a Manager whose clients do not wait for commits.
func startAccepting(t *testing.T, f *fake) *session.Manager {
	t.Helper()
	return startManager(t, session.Config{Cluster: f, WaitForCommit: session.WaitNever})
}

// awaitTopic waits as a lookup does, and fails unless that takes exactly took of the bubble's time.
func awaitTopic(t *testing.T, m *session.Manager, topic string, took time.Duration) (index uint64) {
	t.Helper()
	check(t, "lookup of "+topic, func() error {
		index = m.AwaitAccepted(t.Context(), topic, lookupTimeout)
		return nil
	}, nil, took)
	return index
}

// listed returns how many nsqds a lookup of the topic returns.
func (f *fake) listed(topic string) (nsqds int) {
	f.look(func(v *store.View) {
		found, _ := v.Topic(topic)
		nsqds = len(found.Producers)
	})
	return nsqds
}

func TestLookupWaitsOnlyForChangesOfItsNSQDs(t *testing.T) {
	register, unregister := (*session.Connection).Register, (*session.Connection).Unregister
	for what, tt := range map[string]struct {
		command        func(*session.Connection, string, string) error
		name           name
		lookup, wanted string // wanted is what the lookup adds to the log.
	}{
		"new topic":                  {register, name{"new", ""}, "new", ", +new"},
		"new ephemeral topic":        {register, name{"e#ephemeral", ""}, "e#ephemeral", ", +e#ephemeral"},
		"topic of an ephemeral name": {register, name{"new", "e#ephemeral"}, "new", ", +new e#ephemeral"},
		"deleted topic":              {unregister, name{"t", ""}, "t", ", -t"},
		"channel of a listed nsqd":   {register, name{"t", "d"}, "t", ""},
		"ephemeral channel":          {register, name{"t", "e#ephemeral"}, "t", ""},
		"deleted channel":            {unregister, name{"t", "c"}, "t", ""},
		"another topic":              {register, name{"new", ""}, "t", ""},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := startAccepting(t, f)
				c := openSession(t, m, "h")
				accept(t, c, name{"t", "c"})
				time.Sleep(5 * time.Second)
				err := tt.command(c.Connection, tt.name.topic, tt.name.channel)
				if !errors.Is(err, session.ErrAccepted) {
					t.Fatal(err)
				}
				waits := tt.wanted != ""
				if got := m.HasAccepted(tt.lookup); got != waits {
					t.Errorf("HasAccepted() = %v, want %v", got, waits)
				}
				index := awaitTopic(t, m, tt.lookup, 0)
				if last := formatIndex + uint64(f.entries()); waits && index != last {
					t.Errorf("the lookup got index %d, want %d", index, last)
				}
				wantLog(t, f, "open/1, +t c"+tt.wanted)
			})
		})
	}
}

// The names of a large initial registration are otherwise committed only after a second.
func TestLookupWaitsForEveryNSQDOfItsTopic(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		for _, host := range []string{"a", "b", "c"} {
			c := openSession(t, m, host)
			for i := range 150 {
				accept(t, c, name{fmt.Sprint("t", i), "c"})
			}
			time.Sleep(10 * time.Millisecond)
			accept(t, c, name{"last", "c"})
		}
		if got := f.listed("last"); got != 0 {
			t.Fatalf("%d nsqds are listed before the lookup", got)
		}
		awaitTopic(t, m, "last", 0)
		if got := f.listed("last"); got != 3 {
			t.Errorf("the lookup finds %d nsqds, want 3", got)
		}
	})
}

func TestLookupWaitsForTheBatchBehindTheOneInFlight(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		wantLog(t, f, "open/1")
		f.be(func() { f.slow = true })
		accept(t, c, name{"t", ""})
		time.Sleep(10 * time.Millisecond)
		accept(t, c, name{"t", "c"})
		time.AfterFunc(time.Millisecond, func() { f.be(func() { f.slow = false }) })
		index := awaitTopic(t, m, "t", time.Millisecond)
		wantLog(t, f, "open/1, +t, +t c")
		if last := formatIndex + uint64(f.entries()); index != last {
			t.Errorf("the lookup got index %d, want %d", index, last)
		}
	})
}

func TestStuckBatchDelaysLookupsOnlyUntilTheFirstHasTimedOut(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		f.be(func() { f.slow = true })
		for _, host := range []string{"a", "b"} {
			accept(t, openSession(t, m, host), name{"t", ""})
		}
		time.Sleep(5 * time.Second)
		const early = 100 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), early)
		defer cancel()
		check(t, "lookup with little time", func() error { m.AwaitAccepted(ctx, "t", lookupTimeout); return nil },
			nil, early)
		if index := awaitTopic(t, m, "t", lookupTimeout-early); index != 0 {
			t.Errorf("the lookup got index %d without a commit", index)
		}
		awaitTopic(t, m, "t", 0)
	})
}

func TestLookupDoesNotWaitOnAStoppedPeer(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		accept(t, openSession(t, m, "h"), name{"t", ""})
		m.Close()
		awaitTopic(t, m, "t", 0)
	})
}

// A lookup may share a read barrier that began before the commit.
func TestLookupGetsTheIndexOfACommitUntilThePeerHasAppliedIt(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		time.Sleep(5 * time.Second)
		f.lag(true)
		accept(t, c, name{"t", ""})
		time.Sleep(5 * time.Second)
		if index, last := awaitTopic(t, m, "t", 0), formatIndex+uint64(f.entries()); index != last {
			t.Errorf("the lookup got index %d, want %d", index, last)
		}
		f.lag(false)
		time.Sleep(2 * time.Second)
		if m.HasAccepted("t") {
			t.Error("the topic is remembered although its change is applied")
		}
	})
}

func TestLookupsDoNotDelayLaterBatches(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		for i := range 20 {
			topic := fmt.Sprint("t", i)
			accept(t, c, name{topic, ""})
			time.Sleep(time.Millisecond)
			awaitTopic(t, m, topic, 0)
		}
		accept(t, c, name{"unread", ""})
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		if f.listed("unread") != 1 {
			t.Error("a topic that nobody looks up is not committed within 100 ms")
		}
	})
}

func TestLookupNeverFindsAnNSQDBeforeItsRepair(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.commit(registry.CreateChannel{Topic: "t", Channel: "c"})
		m := startManager(t, session.Config{Cluster: f, RepairChannels: true, Verifier: &httpPort{}})
		c := openSession(t, m, "h")
		accept(t, c, name{"t", ""})
		awaitTopic(t, m, "t", 0)
		if requests, nsqds := f.repairRequests(), f.listed("t"); requests != 1 || nsqds != 0 {
			t.Errorf("the lookup finds %d nsqds after %d requests for a repair, want 0 and 1", nsqds, requests)
		}
		accept(t, c, name{"t", "e#ephemeral"})
		awaitTopic(t, m, "t", 0)
		wantHeld(t, f, c.Producer(), name{"t", ""}) // An ephemeral channel ends no repair, so no lookup waits for it.
		accept(t, c, name{"t", "c"})
		awaitTopic(t, m, "t", 0)
		if f.listed("t") != 1 {
			t.Error("the lookup omits the nsqd although it has registered the channel")
		}
	})
}

// The state still lists the nsqd when the channel arrives, but the batch in flight is about to hide it.
func TestLookupWaitsForTheChannelOfATopicThatWasCreatedAgain(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, RepairChannels: true, Verifier: &httpPort{}})
		c := openSession(t, m, "h")
		accept(t, c, name{"t", "c"})
		time.Sleep(5 * time.Second)
		f.be(func() { f.slow = true })
		check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
		accept(t, c, name{"t", ""})
		time.Sleep(10 * time.Millisecond)
		accept(t, c, name{"t", "c"})
		f.be(func() { f.slow = false })
		awaitTopic(t, m, "t", 0)
		if requests, nsqds := f.repairRequests(), f.listed("t"); requests != 1 || nsqds != 1 {
			t.Errorf("the lookup finds %d nsqds after %d requests for a repair, want 1 and 1", nsqds, requests)
		}
	})
}

func TestLookupThatWaitsForAnUnregisterShowsTheNextRegisterOfThatNSQDOnly(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c, other := openSession(t, m, "h"), openSession(t, m, "other")
		accept(t, c, name{"t", ""})
		time.Sleep(5 * time.Second)
		f.be(func() { f.slow = true })
		check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
		found := make(chan int)
		go func() {
			m.AwaitAccepted(t.Context(), "t", lookupTimeout)
			found <- f.listed("t")
		}()
		accept(t, c, name{"t", ""})
		accept(t, other, name{"t", ""})
		f.be(func() { f.slow = false })
		if nsqds := <-found; nsqds != 1 {
			t.Errorf("the lookup finds %d nsqds, want 1", nsqds)
		}
	})
}

func TestRememberedTopicsAreBounded(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		f.set(false, false)
		for i := range session.MaxAccepted + 1 {
			topic := fmt.Sprint("t", i, "#ephemeral")
			err := errors.Join(c.Register(topic, ""), c.Unregister(topic, ""))
			if !errors.Is(err, session.ErrAccepted) {
				t.Fatal(err)
			}
			if got, want := m.HasAccepted(topic), i < session.MaxAccepted; got != want {
				t.Fatalf("topic %d is remembered: %v, want %v", i, got, want)
			}
		}
		f.set(true, true)
		time.Sleep(5 * time.Second)
		accept(t, c, name{"t", ""})
		if !m.HasAccepted("t") {
			t.Error("there is no room for a topic after the outage")
		}
	})
}

func TestLookupsDoNotTakeTheMainLock(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	m := startAccepting(t, f)
	f.be(func() { f.slow = true })
	if err := openSession(t, m, "h").Register("t", ""); !errors.Is(err, session.ErrAccepted) {
		t.Fatal(err)
	}
	m.MainLock().Lock()
	defer m.MainLock().Unlock()
	testutil.Await(t, func() {
		for _, topic := range []string{"t", "other"} {
			m.HasAccepted(topic)
			m.AwaitAccepted(t.Context(), topic, 0)
		}
	}, "lookups while the main lock is held")
}
