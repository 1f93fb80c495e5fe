package session_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// relistScene is a peer with one nsqd, which has registered channel c of topic t, and topic u.
type relistScene struct {
	t *testing.T
	f *fake
	m *session.Manager
	c conn
}

func runRelist(t *testing.T, fn func(relistScene)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := relistScene{t: t, f: newFake(t)}
		s.m = startManager(t, session.Config{Cluster: s.f, Verifier: &httpPort{}})
		s.c = openSession(t, s.m, "h")
		time.Sleep(500 * time.Millisecond) // From here on, nothing happens at the same instant as a check.
		accept(t, s.c, name{"t", "c"}, name{"u", ""})
		s.ping()
		s.wantAllHeld()
		fn(s)
	})
}

// ping lets nsqd send its next PING, and waits for the two checks that make it count as a sign of life.
func (s relistScene) ping() {
	pingFor(s.c, 15*time.Second)
	time.Sleep(2 * time.Second)
}

// commit commits the commands of an operator, and waits for the next check.
func (s relistScene) commit(commands ...registry.Command) {
	s.f.commit(commands...)
	time.Sleep(time.Second)
}

func (s relistScene) wantHeld(want ...name) {
	s.t.Helper()
	wantHeld(s.t, s.f, s.c.Producer(), want...)
}

func (s relistScene) wantAllHeld() {
	s.t.Helper()
	s.wantHeld(name{"t", ""}, name{"t", "c"}, name{"u", ""})
}

func (s relistScene) wantUnlisted(want string) {
	s.t.Helper()
	synctest.Wait()
	var got []string
	for _, u := range s.m.Unlisted() {
		line := fmt.Sprintf("%s %d %s", u.Topic, u.NSQDs, u.First)
		if u.Recent {
			line += " recent"
		}
		if u.Relisted {
			line += " relisted"
		}
		got = append(got, line)
	}
	if got := strings.Join(got, ", "); got != want {
		s.t.Errorf("Unlisted() = %q, want %q", got, want)
	}
}

func TestDeletedTopicStaysUnlistedUntilItIsRelisted(t *testing.T) {
	runRelist(t, func(s relistScene) {
		s.wantUnlisted("")
		s.commit(registry.DeleteTopic{Topic: "t"})
		s.wantUnlisted("t 1 h:4150 recent")
		s.ping()
		s.wantUnlisted("t 1 h:4150")

		s.commit(registry.CreateChannel{Topic: "t", Channel: "c"}, registry.RelistTopic{Topic: "u"})
		s.ping()
		s.wantHeld(name{"u", ""})
		s.wantUnlisted("t 1 h:4150")

		s.commit(registry.RelistTopic{Topic: "t"})
		s.wantAllHeld()
		time.Sleep(time.Second)
		s.wantUnlisted("")
		entries := s.f.entries()
		if s.ping(); s.f.entries() != entries {
			s.t.Errorf("the session keeps proposing: %s", words(s.f))
		}
	})
}

// The topic is relisted at once after its deletion, which nsqd may be about to carry out too.
func TestRelistWaitsUntilNSQDShowsThatItKeepsTheTopic(t *testing.T) {
	all, other := []name{{"t", ""}, {"t", "c"}, {"u", ""}}, []name{{"u", ""}}
	for what, tt := range map[string]struct {
		then     func(relistScene)
		held     []name
		channels []string
		unlisted string
	}{
		"nsqd keeps it":      {then: relistScene.ping, held: all, channels: []string{"c"}},
		"connection is dead": {then: func(relistScene) {}, held: other, unlisted: "t 1 h:4150 relisted"},
		"nsqd leaves":        {then: func(s relistScene) { s.c.Close() }},
		"nsqd deletes it": {
			then: func(s relistScene) { _ = s.c.Unregister("t", ""); s.ping() }, held: other,
		},
		"nsqd deletes it and gets it anew": {
			then: func(s relistScene) { _ = s.c.Unregister("t", ""); accept(s.t, s.c, name{"t", ""}); s.ping() },
			held: []name{{"t", ""}, {"u", ""}},
		},
		"it is deleted again": {
			then: func(s relistScene) { s.commit(registry.DeleteTopic{Topic: "t"}); s.ping() },
			held: other, unlisted: "t 1 h:4150",
		},
	} {
		t.Run(what, func(t *testing.T) {
			runRelist(t, func(s relistScene) {
				s.commit(registry.DeleteTopic{Topic: "t"})
				s.commit(registry.RelistTopic{Topic: "t"})
				s.c.Ping() // This PING comes too soon to show anything.
				time.Sleep(3 * time.Second)
				s.wantHeld(other...)
				tt.then(s)
				time.Sleep(5 * time.Second)
				s.wantHeld(tt.held...)
				wantChannels(s.t, s.f, s.m, tt.channels...)
				s.wantUnlisted(tt.unlisted)
			})
		})
	}
}

// The peer learns of a deletion and of the relisting in the same check, as when it has lagged.
func TestRelistOfADeletionThatWasNotNoticed(t *testing.T) {
	runRelist(t, func(s relistScene) {
		s.f.commit(registry.DeleteTopic{Topic: "t"})
		s.commit(registry.RelistTopic{Topic: "t"})
		s.wantUnlisted("t 1 h:4150 recent relisted")
		s.ping()
		s.wantAllHeld()
	})
}

func TestSecondDeletionRestartsTheWaitOfARelist(t *testing.T) {
	runRelist(t, func(s relistScene) {
		s.commit(registry.DeleteTopic{Topic: "t"})
		s.ping()
		s.f.commit(registry.DeleteTopic{Topic: "t"})
		s.commit(registry.RelistTopic{Topic: "t"})
		s.wantHeld(name{"u", ""})
		s.ping()
		s.wantAllHeld()
	})
}

func TestRelistDoesNotUndoALaterDeletion(t *testing.T) {
	runRelist(t, func(s relistScene) {
		s.commit(registry.RelistTopic{Topic: "t"})
		s.commit(registry.DeleteTopic{Topic: "t"})
		s.commit(registry.CreateTopic{Topic: "t"})
		s.ping()
		s.wantHeld(name{"u", ""})
	})
}

// The channel is deleted while the peer still waits for nsqd to show that it keeps the relisted topic.
func TestRelistDoesNotUndoALaterDeletionOfAChannel(t *testing.T) {
	runRelist(t, func(s relistScene) {
		s.commit(registry.DeleteTopic{Topic: "t"})
		s.commit(registry.RelistTopic{Topic: "t"}, registry.CreateChannel{Topic: "t", Channel: "c"})
		s.commit(registry.DeleteChannel{Topic: "t", Channel: "c"})
		for range 3 {
			s.ping()
		}
		s.wantHeld(name{"t", ""}, name{"u", ""})
		wantChannels(s.t, s.f, s.m)
	})
}

// The channel is deleted and created again before the peer notices the relisting.
func TestRelistDoesNotRegisterAChannelThatWasReplacedSince(t *testing.T) {
	runRelist(t, func(s relistScene) {
		s.f.commit(registry.RelistTopic{Topic: "t"})
		s.commit(registry.DeleteChannel{Topic: "t", Channel: "c"}, registry.CreateChannel{Topic: "t", Channel: "c"})
		s.ping()
		s.wantHeld(name{"t", ""}, name{"u", ""})
	})
}

func TestRelistRegistersOnlyTheDeletedChannelsThatExistAgain(t *testing.T) {
	runRelist(t, func(s relistScene) {
		accept(s.t, s.c, name{"t", "unwanted"})
		time.Sleep(time.Second)
		s.commit(registry.DeleteChannel{Topic: "t", Channel: "c"},
			registry.DeleteChannel{Topic: "t", Channel: "unwanted"},
			registry.CreateChannel{Topic: "t", Channel: "c"})
		s.ping()
		s.wantHeld(name{"t", ""}, name{"u", ""})
		s.wantUnlisted("")

		s.commit(registry.RelistTopic{Topic: "t"})
		s.wantAllHeld()
		s.ping()
		wantChannels(s.t, s.f, s.m, "c")
	})
}

func TestUnlistedOmitsWhatARelistWouldNotChange(t *testing.T) {
	for what, then := range map[string]func(relistScene){
		"nsqd deletes the topic too": func(s relistScene) { _ = s.c.Unregister("t", "") },
		"nsqd leaves":                func(s relistScene) { s.c.Close() },
		"nsqd is silent":             func(relistScene) { time.Sleep(6 * time.Minute) },
		"nsqd registers a channel": func(s relistScene) {
			accept(s.t, s.c, name{"t", "new"})
			time.Sleep(time.Second)
		},
		"nsqd reconnects to another peer": func(s relistScene) {
			id := registry.SessionID{Node: "b-00000002", Epoch: 1, Seq: 1}
			s.commit(registry.OpenSession{Session: id, Producer: producer("h")},
				registry.Register{Session: id, Producer: s.c.Producer(), Topic: "t"})
		},
	} {
		t.Run(what, func(t *testing.T) {
			runRelist(t, func(s relistScene) {
				s.commit(registry.DeleteTopic{Topic: "t"})
				s.wantUnlisted("t 1 h:4150 recent")
				then(s)
				s.wantUnlisted("")
			})
		})
	}
}

func TestUnlistedCountsNSQDsAndBeginsWithTheOldestDeletion(t *testing.T) {
	runRelist(t, func(s relistScene) {
		accept(s.t, openSession(s.t, s.m, "g"), name{"t", ""})
		s.commit(registry.DeleteTopic{Topic: "u"})
		time.Sleep(5 * time.Second)
		s.commit(registry.DeleteTopic{Topic: "t"})
		s.wantUnlisted("u 1 h:4150, t 2 g:4150 recent")
		if got, want := s.m.Unlisted()[0].Age, 6500*time.Millisecond; got != want {
			s.t.Errorf("the age is %v, want %v", got, want)
		}
	})
}

// Another nsqd creates the topic while it is deleted, and so without its channels.
func TestRelistedChannelsAreWantedOnAnNSQDThatMissedThem(t *testing.T) {
	runRelist(t, func(s relistScene) {
		s.commit(registry.DeleteTopic{Topic: "t"})
		id, late := registry.SessionID{Node: other, Epoch: 1, Seq: 1}, producer("late")
		s.commit(registry.OpenSession{Session: id, Producer: late},
			registry.Register{Session: id, Producer: late.ID(), Topic: "t"})
		s.commit(registry.RelistTopic{Topic: "t"})
		s.ping()
		s.wantAllHeld()
		s.f.look(func(v *store.View) {
			if gaps := v.ChannelGaps(nil, 10); len(gaps) != 1 {
				t.Errorf("the gaps are %+v, want one", gaps)
			}
		})
	})
}
