package session_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// wantChannels checks what this peer's /channels returns for topic t.
func wantChannels(t *testing.T, f *fake, m *session.Manager, want ...string) {
	t.Helper()
	synctest.Wait()
	waiting := m.Local().WaitingChannels("t")
	_ = f.View(func(v *store.View) error {
		stored, _ := fallback.Merge(v.Channels("t"), waiting)
		corrected, _ := fallback.Merge(fallback.View{State: v, Local: m.Local()}.Channels("t"), waiting)
		if !slices.Equal(stored, want) || !slices.Equal(corrected, want) {
			t.Errorf("channels %v, without a quorum %v, want %v", stored, corrected, want)
		}
		return nil
	})
}

// pingFor lets time pass for a live nsqd.
func pingFor(c conn, d time.Duration) {
	for range d / (15 * time.Second) {
		time.Sleep(15 * time.Second)
		c.Ping()
	}
}

// A REGISTER is in flight when another peer commits a deletion of the channel.
func TestLateRegisterDoesNotUndoADeletion(t *testing.T) {
	for what, tt := range map[string]struct {
		then func(conn)
		want []string
	}{
		"nsqd unregisters it": {func(c conn) { _ = c.Unregister("t", "c"); pingFor(c, time.Minute) }, nil},
		"nsqd leaves":         {conn.Close, nil},
		"connection is dead":  {func(conn) {}, nil},
		"nsqd keeps it":       {func(c conn) { pingFor(c, 15*time.Second) }, []string{"c"}},
		"it is created again": {nil, []string{"c"}},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
				c := openSession(t, m, "h")
				time.Sleep(time.Second)
				f.be(func() { f.slow = true })
				accept(t, c, name{"t", "c"})
				time.Sleep(time.Second)
				wantChannels(t, f, m, "c")
				f.commit(registry.CreateChannel{Topic: "t", Channel: "c"},
					registry.DeleteChannel{Topic: "t", Channel: "c"})
				wantChannels(t, f, m)
				f.be(func() { f.slow = false })
				wantHeld(t, f, c.Producer(), name{"t", ""})
				if c.Ping(); tt.then != nil { // This PING comes too soon to show that nsqd keeps the channel.
					tt.then(c)
				} else {
					f.commit(registry.CreateChannel{Topic: "t", Channel: "c"})
				}
				time.Sleep(3 * time.Second)
				wantChannels(t, f, m, tt.want...)
				if held := slices.Contains(f.held(self, c.Producer()), name{"t", "c"}); held != (tt.want != nil) {
					t.Errorf("the channel is held: %v", held)
				}
			})
		})
	}
}

// A name waits for nsqd to show that it keeps it, and is deleted again just before the PING that would show that.
func TestSecondDeletionRestartsTheWait(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		c := openSession(t, m, "h")
		time.Sleep(time.Second)
		f.lag(true)
		f.commit(registry.DeleteTopic{Topic: "t"})
		accept(t, c, name{"t", "c"})
		time.Sleep(time.Second)
		f.lag(false)
		time.Sleep(10 * time.Second)
		f.commit(registry.DeleteTopic{Topic: "t"})
		c.Ping()
		time.Sleep(4 * time.Second)
		wantHeld(t, f, c.Producer())
		pingFor(c, 30*time.Second)
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "c"})
	})
}

// The retry of a refused REGISTER waits for a read barrier during several checks. Once it is committed, no second retry
// may be left that would undo the next deletion.
func TestSlowRetryDoesNotUndoALaterDeletion(t *testing.T) {
	create, remove := registry.CreateChannel{Topic: "t", Channel: "c"}, registry.DeleteChannel{Topic: "t", Channel: "c"}
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		c := openSession(t, m, "h")
		time.Sleep(10500 * time.Millisecond)
		accept(t, c, name{"t", "c"})
		f.commit(create, remove)
		time.Sleep(time.Second)
		f.be(func() { f.deaf = true })
		time.Sleep(3 * time.Second)
		f.commit(create)
		f.be(func() { f.deaf, f.mute = false, true })
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "c"})
		f.commit(remove)
		f.deliver()
		pingFor(c, time.Minute)
		wantChannels(t, f, m)
	})
}

// Only a REGISTER that still waits for its response is concurrent with a deletion. An UNREGISTER in its batch is not.
func TestWaitingUnregisterDoesNotUndoADeletion(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		c := openSession(t, newManager(t, f, session.Limits{}), "h")
		f.set(false, false)
		check(t, "register", func() error { return c.Register("t", "") }, session.ErrUnavailable, 0)
		synctest.Wait()
		check(t, "register", func() error { return c.Register("t", "c") }, session.ErrUnavailable, 0)
		f.commit(registry.DeleteTopic{Topic: "t"})
		f.set(true, false)
		time.AfterFunc(100*time.Millisecond, func() { f.set(true, true) })
		check(t, "unregister", func() error { return c.Unregister("t", "c") }, nil, 100*time.Millisecond)
		wantHeld(t, f, c.Producer())
	})
}

// Another connection keeps the name declared, so its refused REGISTER stays in the batch that the UNREGISTER waits for.
func TestUnregisterDoesNotGetTheRefusalOfARegister(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := newManager(t, f, session.Limits{})
		f.set(false, false)
		halfOpen, c := openSession(t, m, "h"), openSession(t, m, "h")
		synctest.Wait()
		check(t, "register", func() error { return halfOpen.Register("t", "") }, session.ErrUnavailable, 0)
		f.commit(registry.DeleteTopic{Topic: "t"})
		f.set(true, false)
		time.AfterFunc(100*time.Millisecond, func() { f.set(true, true) })
		check(t, "unregister", func() error { return c.Unregister("t", "") }, nil, 100*time.Millisecond)
	})
}

// nsqd sent a REGISTER, gave up waiting and closed the connection. Both arrive after the channel was deleted.
func TestRegisterOfAnAbandonedConnectionDoesNotUndoADeletion(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		c := openSession(t, m, "h")
		time.Sleep(10 * time.Second)
		f.commit(registry.CreateChannel{Topic: "t", Channel: "c"}, registry.DeleteChannel{Topic: "t", Channel: "c"})
		time.Sleep(10 * time.Second)
		accept(t, c, name{"t", "c"})
		c.Close()
		time.Sleep(3 * time.Second)
		wantChannels(t, f, m)
	})
}

func TestRegisterOfAnAbandonedConnectionDoesNotHideAnother(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		abandoned, live := openSession(t, m, "h"), openSession(t, m, "i")
		time.Sleep(10 * time.Second)
		f.commit(registry.DeleteTopic{Topic: "t"})
		f.set(false, false)
		accept(t, live, name{"t", "c"})
		accept(t, abandoned, name{"t", "c"})
		abandoned.Close()
		time.Sleep(time.Second)
		wantChannels(t, f, m, "c")
	})
}

func TestChannelOfAnNSQDThatLeftDuringAnOutageIsKept(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		f.set(false, false)
		c := openSession(t, m, "h")
		time.Sleep(time.Second)
		accept(t, c, name{"t", "c"}, name{"t", "e#ephemeral"})
		c.Close()
		time.Sleep(time.Hour)
		wantChannels(t, f, m, "c")
		f.set(true, true)
		time.Sleep(1100 * time.Millisecond)
		f.look(func(v *store.View) {
			if !v.Exists("t", "c") || len(v.Producers()) > 0 {
				t.Errorf("channels %v, nsqds %v", v.Channels("t"), v.Producers())
			}
		})
		f.commit(registry.DeleteChannel{Topic: "t", Channel: "c"})
		time.Sleep(time.Minute)
		wantChannels(t, f, m)
	})
}

// The leader has closed the session while this peer was cut off, and a channel was deleted meanwhile.
func TestRestoreWaitsForASignOfLifeAndCreatesNoDurableName(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
		accept(t, c, name{"t", "deleted"}, name{"t", "e#ephemeral"}, name{"u", "e#ephemeral"})
		time.Sleep(5 * time.Second)
		closeIt(f, c.Producer())
		f.commit(registry.DeleteChannel{Topic: "t", Channel: "deleted"}, registry.DeleteTopic{Topic: "u"},
			registry.OpenSession{
				Session:  registry.SessionID{Node: other, Epoch: 1, Seq: 1},
				Producer: producer("h"),
			})
		time.Sleep(time.Minute)
		wantHeld(t, f, c.Producer())
		pingFor(c, time.Minute)
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "e#ephemeral"})
	})
}

// The peer decides to restore the session, but cannot propose that until nsqd has moved to another peer.
func TestDelayedRestoreWaitsForASignOfLife(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
		accept(t, c, name{"t", ""})
		time.Sleep(5 * time.Second)
		f.set(false, false)
		closeIt(f, c.Producer())
		time.Sleep(10 * time.Second)
		moved := registry.SessionID{Node: other, Epoch: 1, Seq: 1}
		f.commit(registry.OpenSession{Session: moved, Producer: producer("h")})
		f.set(true, true)
		time.Sleep(10 * time.Second)
		wantHeld(t, f, c.Producer())
		pingFor(c, 30*time.Second)
		wantHeld(t, f, c.Producer(), name{"t", ""})
	})
}

func TestRestoreCreatesNoChannelOfADeletedEphemeralTopic(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
		accept(t, c, name{"e#ephemeral", "c"})
		time.Sleep(5 * time.Second)
		closeIt(f, c.Producer())
		f.commit(registry.DeleteTopic{Topic: "e#ephemeral"})
		pingFor(c, time.Minute)
		wantHeld(t, f, c.Producer(), name{"e#ephemeral", ""})
	})
}

func TestEvictedNSQDStaysInFallbackResponses(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		p := &partitioned{fake: f}
		m := startManager(t, session.Config{Cluster: p})
		c := openSession(t, m, "h")
		registerTopics(t, c, 0, 1)
		p.cut()
		if pingFor(c, time.Minute); !c.Evict() {
			t.Fatal("not evicted")
		}
		c.Close()
		time.Sleep(time.Minute)
		f.look(func(v *store.View) {
			if topic, _ := (fallback.View{State: v, Local: m.Local()}).Topic("t0"); len(topic.Producers) != 1 {
				t.Error("lookups omit the nsqd")
			}
		})
	})
}

// Only a name that its nsqd has left behind needs a command of its own. Each other one would double the writes.
func TestCommittedNameIsNotCreatedAgain(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		c := openSession(t, m, "h")
		time.Sleep(10 * time.Second)
		f.be(func() { f.slow = true })
		accept(t, c, name{"t", "c"})
		time.Sleep(1500 * time.Millisecond)
		f.be(func() { f.slow = false })
		time.Sleep(5 * time.Second)
		wantHeld(t, f, c.Producer(), name{"t", ""}, name{"t", "c"})
		for _, command := range f.committed() {
			switch command.(type) {
			case registry.CreateTopic, registry.CreateChannel:
				t.Errorf("committed %#v", command)
			}
		}
	})
}

// nsqd deletes a channel while its REGISTER is in flight, and the peer is slow to apply its own commands.
func TestWithdrawalDoesNotRepeatACommittedRegister(t *testing.T) {
	for withdrawn, held := range map[name][]name{{"t", "c"}: {{"t", ""}}, {"e#ephemeral", ""}: nil} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake(t)
			c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
			time.Sleep(10 * time.Second)
			f.be(func() { f.slow, f.lagging = true, true })
			accept(t, c, name{withdrawn.topic, "c"})
			time.Sleep(100 * time.Millisecond)
			unregister := func() error { return c.Unregister(withdrawn.topic, withdrawn.channel) }
			check(t, "unregister", unregister, session.ErrAccepted, 0)
			f.be(func() { f.slow = false })
			time.Sleep(time.Second)
			wantRegisteredOnce(t, f)
			wantHeld(t, f, c.Producer(), held...)
		})
	}
}

// The index says how old a channel is. Without it, a repair would give the channel to nsqds whose topics are older.
func TestRecreatedChannelKeepsTheIndexOfItsRegister(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		m := startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}})
		c := openSession(t, m, "h")
		time.Sleep(time.Second)
		accept(t, c, name{"t", "c"})
		time.Sleep(time.Second)

		f.set(false, false) // The batch with the UNREGISTER is taken, but is not planned until there is a leader.
		check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
		time.Sleep(time.Second)
		var arrivedAt uint64
		f.look(func(v *store.View) { arrivedAt, _ = v.Applied() })
		accept(t, c, name{"t", "c"})
		earlierEntries := f.entries()
		f.set(true, true)
		time.Sleep(time.Second)

		var indexes []uint64
		f.be(func() {
			for _, command := range slices.Concat(f.log[earlierEntries:]...) {
				guard, _ := command.(registry.UnlessDeleted)
				if register, _ := guard.Command.(registry.Register); register.Channel == "c" {
					indexes = append(indexes, guard.After)
				}
			}
		})
		if want := []uint64{arrivedAt}; !slices.Equal(indexes, want) {
			t.Errorf("the channel was registered with the indexes %v, want %v", indexes, want)
		}
	})
}
