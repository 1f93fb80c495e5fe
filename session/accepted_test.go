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

// differs reports whether a lookup of the topic would wait.
func differs(m *session.Manager, topic string) bool {
	_, differs := m.CompareAccepted(topic)
	return differs
}

// isRemembered reports whether a lookup of the topic has any command to compare.
func isRemembered(m *session.Manager, topic string) bool {
	index, _ := m.CompareAccepted(topic)
	return index != 0
}

// acceptUnregister unregisters the topic "t", and expects no wait for the commit.
func acceptUnregister(t *testing.T, c conn) {
	t.Helper()
	check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
}

// registerElsewhere has another peer commit that the nsqd "h" has the topic "t". It returns that peer's UNREGISTER.
func (f *fake) registerElsewhere() registry.Unregister {
	id, nsqd := registry.SessionID{Node: "b-00000002", Epoch: 1, Seq: 1}, producer("h")
	f.commit(registry.OpenSession{Session: id, Producer: nsqd},
		registry.Register{Session: id, Producer: nsqd.ID(), Topic: "t"})
	return registry.Unregister{Session: id, Producer: nsqd.ID(), Topic: "t"}
}

// commitOne commits the proposals that are waiting, but none that follows them.
func (f *fake) commitOne() { f.be(f.commitLocked) }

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
				if got := differs(m, tt.lookup); got != waits || isRemembered(m, tt.lookup) != waits {
					t.Errorf("the lookup differs: %v, want %v, and a remembered command only then", got, waits)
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
		accept(t, c, name{"u", ""})
		time.Sleep(10 * time.Millisecond)
		accept(t, c, name{"t", "c"})
		time.AfterFunc(time.Millisecond, func() { f.be(func() { f.slow = false }) })
		index := awaitTopic(t, m, "t", time.Millisecond)
		wantLog(t, f, "open/1, +u, +t c")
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
		awaitTopic(t, m, "t", lookupTimeout-early)
		if differs(m, "t") {
			t.Error("lookups still wait after the timeout")
		}
		awaitTopic(t, m, "t", 0)
	})
}

func TestOneTimeoutCoversBothRoundsOfALookup(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		time.Sleep(time.Second)
		f.set(true, false)
		accept(t, c, name{"t", ""})
		time.AfterFunc(lookupTimeout/2, func() { _ = c.Register("t", "c") })
		awaitTopic(t, m, "t", lookupTimeout)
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
func TestLookupWaitsForThisPeerToApplyACommitAndGetsItsIndex(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		time.Sleep(5 * time.Second)
		f.lag(true)
		accept(t, c, name{"t", ""})
		time.Sleep(5*time.Second + 100*time.Millisecond) // No periodic check is due.
		last := formatIndex + uint64(f.entries())
		time.AfterFunc(time.Millisecond, func() { f.lag(false) })
		if index := awaitTopic(t, m, "t", time.Millisecond); index != last {
			t.Errorf("the lookup that has waited got index %d, want %d", index, last)
		}
		if index, differs := m.CompareAccepted("t"); index != last || differs {
			t.Errorf("CompareAccepted() = %d, %v, want %d, false", index, differs, last)
		}
		time.Sleep(2 * time.Second)
		if isRemembered(m, "t") {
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
		awaitTopic(t, m, "t", 2*time.Second) // No leader carries out the repair.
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

// A consumer that missed the nsqd would find it only a minute later, and its channel would lack those messages.
func TestLookupWaitsForTheRepairOfANewNSQD(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.commit(registry.CreateChannel{Topic: "t", Channel: "c"})
		m := startManager(t, session.Config{Cluster: f, RepairStarting: true, Verifier: &httpPort{}})
		first, later := openAs(t, m, producer("h"), true), openAs(t, m, producer("later"), true)
		time.Sleep(3 * time.Second)
		accept(t, first, name{"t", ""})
		if time.Sleep(1200 * time.Millisecond); !differs(m, "t") {
			t.Error("a lookup would not wait")
		}
		time.AfterFunc(time.Millisecond, func() { _ = later.Register("t", "") })
		time.AfterFunc(700*time.Millisecond, func() {
			_ = first.Register("t", "c") // The repair has created it. The next entry comes before its commit.
			f.commit(registry.CreateTopic{Topic: "other"})
		})
		awaitTopic(t, m, "t", 702*time.Millisecond)
		if got := f.listed("t"); got != 1 {
			t.Errorf("the lookup returns %d nsqds, want only the first", got)
		}
		if time.Sleep(2 * time.Second); differs(m, "t") {
			t.Error("lookups still wait for a repair that takes long")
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
		acceptUnregister(t, c)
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
		acceptUnregister(t, c)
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

// A wait could end between the two commits, and the lookup would omit an nsqd that had the topic all the while.
func TestLookupDoesNotWaitForATopicThatWasDeletedAndCreatedAgain(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		accept(t, c, name{"t", ""})
		time.Sleep(5 * time.Second)
		f.be(func() { f.slow = true })
		acceptUnregister(t, c)
		time.Sleep(20 * time.Millisecond)
		accept(t, c, name{"t", ""})
		time.AfterFunc(300*time.Millisecond, f.commitOne)
		awaitTopic(t, m, "t", 0)
		if f.listed("t") != 1 {
			t.Error("the lookup omits the nsqd")
		}
		time.Sleep(400 * time.Millisecond)
		if f.listed("t") != 0 || !differs(m, "t") {
			t.Error("a lookup between the two commits does not wait for the second")
		}
	})
}

// Each such wait would delay a starting consumer, whose new channel misses the messages of that time.
func TestSlowCommitDoesNotDelayALookupThatItCannotChange(t *testing.T) {
	for what, tt := range map[string]struct {
		before, slow func(*testing.T, *session.Manager, *fake, conn) // Only the commits of slow are stuck.
	}{
		"another peer lists the nsqd": {
			func(_ *testing.T, _ *session.Manager, f *fake, _ conn) { f.registerElsewhere() },
			func(t *testing.T, _ *session.Manager, _ *fake, c conn) { accept(t, c, name{"t", "c"}) },
		},
		"the nsqd has restarted": {
			func(t *testing.T, _ *session.Manager, _ *fake, c conn) { accept(t, c, name{"t", "c"}) },
			func(t *testing.T, m *session.Manager, _ *fake, c conn) {
				c.Close()
				accept(t, openSession(t, m, "h"), name{"t", "c"})
			},
		},
		"another connection has the topic": {
			func(t *testing.T, _ *session.Manager, _ *fake, c conn) { accept(t, c, name{"t", "c"}) },
			func(t *testing.T, m *session.Manager, _ *fake, c conn) {
				accept(t, openSession(t, m, "h"), name{"t", "c"})
				acceptUnregister(t, c)
			},
		},
		"the topic was created and deleted": {
			func(*testing.T, *session.Manager, *fake, conn) {},
			func(t *testing.T, _ *session.Manager, _ *fake, c conn) {
				accept(t, c, name{"t", ""})
				time.Sleep(20 * time.Millisecond)
				acceptUnregister(t, c)
			},
		},
		"the nsqd is drained": {
			func(_ *testing.T, _ *session.Manager, f *fake, c conn) {
				f.commit(registry.SetDrain{Producer: c.Producer(), On: true})
				f.commit(registry.FinishDrain{Producer: c.Producer(), SetAt: formatIndex + uint64(f.entries())})
			},
			func(t *testing.T, _ *session.Manager, _ *fake, c conn) { accept(t, c, name{"t", "c"}) },
		},
		"a tombstoned nsqd registers a channel": {
			func(t *testing.T, _ *session.Manager, f *fake, c conn) {
				accept(t, c, name{"t", ""})
				time.Sleep(10 * time.Millisecond)
				f.commit(registry.Tombstone{Topic: "t", Node: producer("h").HTTPAddress()})
			},
			func(t *testing.T, _ *session.Manager, _ *fake, c conn) { accept(t, c, name{"t", "c"}) },
		},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := startAccepting(t, f)
				c := openSession(t, m, "h")
				synctest.Wait()
				tt.before(t, m, f, c)
				time.Sleep(5 * time.Second)
				f.be(func() { f.slow = true })
				tt.slow(t, m, f, c)
				if differs(m, "t") {
					t.Error("the lookup differs")
				}
				awaitTopic(t, m, "t", 0)
			})
		})
	}
}

func TestLookupEndsWithTheFirstCommitOfAnyPeerThatListsTheNSQD(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		f.be(func() { f.slow = true })
		accept(t, openSession(t, m, "h"), name{"t", ""})
		time.AfterFunc(time.Millisecond, func() { f.commit(registry.CreateChannel{Topic: "u", Channel: "c"}) })
		time.AfterFunc(2*time.Millisecond, func() { f.registerElsewhere() })
		awaitTopic(t, m, "t", 2*time.Millisecond)
	})
}

// The entry is applied before the session learns of its commit, and no further entry follows.
func TestLookupWaitsOnlyOneCommitForAnNSQDThatStaysHidden(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		f.registerElsewhere()
		f.commit(registry.Tombstone{Topic: "t", Node: producer("h").HTTPAddress()})
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		synctest.Wait()
		f.be(func() { f.mute = true })
		accept(t, c, name{"t", ""})
		time.AfterFunc(time.Millisecond, f.deliver)
		awaitTopic(t, m, "t", time.Millisecond)
		if f.listed("t") != 0 || differs(m, "t") {
			t.Error("lookups return the tombstoned nsqd, or still wait for it")
		}
	})
}

// go-nsq looks a topic up 100 ms after its deletion, and would create it again on an nsqd that is still listed.
func TestLookupWaitsForTheOtherPeersAfterAnUnregister(t *testing.T) {
	const otherDelay = 200 * time.Millisecond
	for what, tt := range map[string]struct {
		arrival, took time.Duration // The lookup arrives that long after the UNREGISTER.
		other         func(*fake, conn, registry.Unregister)
		nsqds         int
	}{
		"before this peer's commit": {
			0, otherDelay, func(f *fake, _ conn, u registry.Unregister) { f.commit(u) }, 0,
		},
		"after a periodic check": {
			1100 * time.Millisecond, otherDelay,
			func(f *fake, _ conn, u registry.Unregister) { f.commit(u) }, 0,
		},
		"the topic is created again": {
			0, otherDelay + 2*time.Millisecond,
			func(_ *fake, c conn, _ registry.Unregister) { _ = c.Register("t", "") }, 1,
		},
		"the other peer is dead": {0, lookupTimeout, func(*fake, conn, registry.Unregister) {}, 1},
		"long after the command": {5 * time.Second, 0, func(*fake, conn, registry.Unregister) {}, 1},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				unregister := f.registerElsewhere()
				m := startAccepting(t, f)
				c := openSession(t, m, "h")
				accept(t, c, name{"t", ""})
				time.Sleep(5 * time.Second)
				acceptUnregister(t, c)
				time.Sleep(tt.arrival)
				defer time.AfterFunc(otherDelay, func() { tt.other(f, c, unregister) }).Stop()
				awaitTopic(t, m, "t", tt.took)
				if got := f.listed("t"); got != tt.nsqds {
					t.Errorf("the lookup finds %d nsqds, want %d", got, tt.nsqds)
				}
				if differs(m, "t") {
					t.Error("the next lookup waits too")
				}
			})
		})
	}
}

func TestLookupThatWaitsForARegisterShowsTheNextUnregister(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startAccepting(t, f)
		c := openSession(t, m, "h")
		synctest.Wait()
		f.be(func() { f.slow = true })
		accept(t, c, name{"t", ""})
		time.AfterFunc(time.Millisecond, func() { _ = c.Unregister("t", "") })
		time.AfterFunc(2*time.Millisecond, f.commitOne)
		time.AfterFunc(3*time.Millisecond, f.commitOne)
		awaitTopic(t, m, "t", 3*time.Millisecond)
		wantLog(t, f, "open/1, +t, -t")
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
			if got, want := isRemembered(m, topic), i < session.MaxAccepted; got != want {
				t.Fatalf("topic %d is remembered: %v, want %v", i, got, want)
			}
		}
		accept(t, c, name{"t0#ephemeral", ""})
		if !differs(m, "t0#ephemeral") {
			t.Error("the full index keeps an UNREGISTER that a REGISTER has reversed")
		}
		f.set(true, true)
		time.Sleep(5 * time.Second)
		accept(t, c, name{"t", ""})
		if !differs(m, "t") {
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
			m.CompareAccepted(topic)
			m.AwaitAccepted(t.Context(), topic, 0)
		}
	}, "lookups while the main lock is held")
}
