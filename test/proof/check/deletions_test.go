package check

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

const ephemeral = "e#ephemeral"

// deletionStory is a tale that begins with a verified nsqd in pendingFormat, and part of what the witness says of it.
type deletionStory struct {
	tell func(t *tale, s *history.Session)
	want string
}

// judgeStories has the witness judge each story. Porcupine must accept those that are right.
func judgeStories(t *testing.T, stories map[string]deletionStory) {
	t.Helper()
	for name, c := range stories {
		t.Run(name, func(t *testing.T) {
			told := tellDeletionStory(c.tell)
			said := strings.Join(Witness(&told.h, &told.l).Violations, "\n")
			if (said == "") != (c.want == "") || !strings.Contains(said, c.want) {
				t.Errorf("the witness says %q, want %q", said, c.want)
			}
			if c.want != "" {
				return
			}
			if found := linearize(t, told); len(found) > 0 {
				t.Errorf("porcupine says %q", found)
			}
		})
	}
}

func tellDeletionStory(tell func(*tale, *history.Session)) *tale {
	t := &tale{answers: map[string]int{}, l: Log{
		Labels: map[registry.SessionID]string{}, Answered: map[AnswerKey]uint64{}, Arrived: map[AnswerKey]uint64{},
	}}
	t.log(registry.RaiseFormat{Format: pendingFormat})
	s := t.connect("s1", sessionA)
	s.IsNSQD, s.Alive = true, false
	tell(t, s)
	t.write(history.Op{Kind: history.DeleteTopic, Topic: "other"}) // This bounds the time of all earlier entries.
	return t
}

func linearize(t *testing.T, told *tale) []string {
	t.Helper()
	verdict, err := Porcupine(&told.h, &told.l, time.Minute, t.TempDir())
	must(t, err)
	return verdict.Violations
}

// accept sends a change that gets ACCEPTED, and notes the index at which it has arrived.
func (t *tale) accept(s *history.Session, kind history.Kind, name string) {
	t.say(s, kind, name, 0)
	t.l.Arrived[AnswerKey{s.Label, t.answers[s.Label]}] = t.l.Last
}

// respond logs the commands of an HTTP write, and adds that write with its outcome.
func (t *tale) respond(op history.Op, outcome history.Outcome, commands ...registry.Command) {
	for _, c := range commands {
		t.log(c)
	}
	t.request(op)
	t.h.Ops[len(t.h.Ops)-1].Outcome = outcome
}

// listChannels reads /channels. With pending, the response is marked as one that has uncommitted channels.
func (t *tale) listChannels(topic string, pending bool, channels ...string) {
	shown := registry.Topic{Channels: channels}
	t.request(history.Op{Kind: history.Channels, Topic: topic, Shown: shown, Stale: pending})
}

func registerAfter(topic, channel string, after uint64) registry.Command {
	register := registry.Register{Session: sessionA, Producer: nsqd.ID(), Topic: topic, Channel: channel}
	return registry.UnlessDeleted{Command: register, After: after}
}

func unregisterOf(topic, channel string) registry.Command {
	return registry.Unregister{Session: sessionA, Producer: nsqd.ID(), Topic: topic, Channel: channel}
}

var (
	createT = history.Op{Kind: history.CreateTopic, Topic: "t"}
	deleteT = history.Op{Kind: history.DeleteTopic, Topic: "t"}
	createC = history.Op{Kind: history.CreateChannel, Topic: "t", Channel: "c"}
	deleteC = history.Op{Kind: history.DeleteChannel, Topic: "t", Channel: "c"}
)

func TestDeleteOfAPendingChannel(t *testing.T) {
	probe := commandOf(&deleteC)
	listed := registry.DeletePendingChannel{Topic: "t", Channel: "c", Listed: true}
	unlisted := registry.DeletePendingChannel{Topic: "t", Channel: "c"}
	list := func(t *tale, s *history.Session) {
		t.accept(s, history.Register, "t c")
		t.listChannels("t", true, "c")
	}
	judgeStories(t, map[string]deletionStory{
		"unknown": {func(t *tale, _ *history.Session) { t.respond(deleteC, history.NotFound, probe, probe) }, ""},
		"unknown, deleted by two requests that share an entry": {func(t *tale, _ *history.Session) {
			t.respond(deleteC, history.NotFound, probe, probe)
			t.l.Commands = append(t.l.Commands, Command{Index: t.l.Last, Term: 1, Origin: peerA, Command: unlisted})
			t.now -= 3 * ms
			t.respond(deleteC, history.NotFound, unlisted)
		}, ""},
		"unknown, proposed three times": {func(t *tale, _ *history.Session) {
			t.respond(deleteC, history.NotFound, probe, probe, probe)
		}, "not so often"},
		"unknown, but deleted": {func(t *tale, _ *history.Session) {
			t.respond(deleteC, history.OK, probe, listed)
		}, "no peer can have listed"},
		"existing, deleted by a request that timed out and shares the entry": {func(t *tale, _ *history.Session) {
			t.write(createC)
			t.respond(deleteC, history.Unknown, probe)
			t.h.Ops[len(t.h.Ops)-1].Return = history.Forever
			t.l.Commands = append(t.l.Commands, Command{Index: t.l.Last, Term: 1, Origin: peerA, Command: probe})
			t.respond(deleteC, history.NotFound)
		}, ""},
		"existing, deleted twice": {func(t *tale, _ *history.Session) {
			t.write(createC)
			t.respond(deleteC, history.NotFound, probe, probe)
		}, "not so often"},
		"listed": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.OK, probe, listed)
			t.log(registerAfter("t", "c", 0))
			t.listChannels("t", false)
			t.stayHealthy()
		}, ""},
		"listed, and committed meanwhile": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.OK, probe, registerAfter("t", "c", 0), listed)
			t.listChannels("t", false)
		}, ""},
		"listed, but not looked for": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.OK, listed)
		}, "nobody asked"},
		"listed, but not found": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.NotFound, probe, probe)
		}, "it misses the channel"},
		"listed by a peer that has exited": {func(t *tale, s *history.Session) {
			list(t, s)
			s.End = t.now
			t.respond(deleteC, history.NotFound, probe, probe)
		}, ""},
		"listed after its delete": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.OK, probe, listed)
			t.listChannels("t", true, "c")
		}, "not registered"},
		"listed once, deleted twice": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.OK, probe, listed)
			t.listChannels("t", false)
			t.respond(deleteC, history.OK, probe, listed)
		}, "no peer can have listed"},
		"listed again by a peer that has not applied the second delete of its topic": {
			func(t *tale, s *history.Session) {
				list(t, s)
				t.write(deleteT)
				t.listChannels("t", false)
				t.write(createC)
				t.write(deleteT)
				t.respond(deleteC, history.OK, probe, listed)
			}, "",
		},
		"listed, and created after its delete": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.OK, probe, listed)
			t.log(registerAfter("t", "c", t.l.Last))
		}, "undoes"},
		"listed by a peer that cannot be asked": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.NotFound, probe, unlisted)
			t.listChannels("t", false)
		}, ""},
		"listed by a peer that cannot be asked, and created": {func(t *tale, s *history.Session) {
			list(t, s)
			t.respond(deleteC, history.NotFound, probe, unlisted)
			t.log(registerAfter("t", "c", t.l.Last))
		}, "undoes"},
	})
}

func TestRetryYieldsOnlyToANewName(t *testing.T) {
	for _, kind := range []struct {
		name           string
		create, remove history.Op // remove lets the name be created again.
		op             history.Op
	}{
		{"topic", createT, deleteT, deleteT},
		{"channel", createC, deleteC, deleteC},
		{"tombstone", createT, deleteT, history.Op{Kind: history.Tombstone, Topic: "t", Node: "n1:2"}},
	} {
		command := commandOf(&kind.op)
		// retry has a request conflict with an idempotent create, and retries it after the given writes.
		retry := func(outcome history.Outcome, meanwhile ...history.Op) func(*tale, *history.Session) {
			return func(t *tale, _ *history.Session) {
				t.write(kind.create)
				seen, called := t.l.Last, t.now
				t.write(kind.create)
				seen = t.log(registry.UnlessChanged{Command: command, After: seen})
				for _, op := range meanwhile {
					t.write(op)
				}
				t.respond(kind.op, outcome, registry.UnlessCreated{Command: command, After: seen})
				t.h.Ops[len(t.h.Ops)-1].Call = called
				sortByCall(&t.h)
			}
		}
		tooOld := func(t *tale, _ *history.Session) {
			t.write(kind.create)
			t.respond(kind.op, history.OK, registry.UnlessCreated{Command: command, After: t.l.Last - 1})
		}
		t.Run(kind.name, func(t *testing.T) {
			judgeStories(t, map[string]deletionStory{
				"created idempotently":     {retry(history.OK, kind.create), ""},
				"created again":            {retry(history.OK, kind.remove, kind.create), ""},
				"created again, not found": {retry(history.NotFound, kind.remove, kind.create), "its command gives"},
				"created before the call":  {tooOld, "its command gives"},
			})
		})
	}
}

func sortByCall(h *history.History) {
	slices.SortStableFunc(h.Ops, func(a, b *history.Op) int { return cmp.Compare(a.Call, b.Call) })
}

// Porcupine does not take the log's word for it: the name must have been absent at some time during the request.
func TestVacuousDeleteNeedsAnAbsentName(t *testing.T) {
	told := tellDeletionStory(func(t *tale, _ *history.Session) {
		t.write(createC)
		t.write(deleteC)
	})
	Witness(&told.h, &told.l)
	if found := linearize(t, told); len(found) > 0 {
		t.Fatalf("porcupine says %q", found)
	}
	told.l.behind(told.h.Ops[1]).vacuous = true
	if len(linearize(t, told)) == 0 {
		t.Error("porcupine accepts a delete that spares a channel which existed throughout")
	}
}

func TestSuspectRegisterMayWait(t *testing.T) {
	// registerDeleted deletes a channel and registers it. With between, another change comes in between.
	registerDeleted := func(t *tale, s *history.Session, between bool) (arrived uint64) {
		t.write(createC)
		t.write(deleteC)
		if between {
			t.accept(s, history.Unregister, "u")
		}
		t.accept(s, history.Register, "t c")
		return t.l.Last
	}
	judgeStories(t, map[string]deletionStory{
		"held back": {func(t *tale, s *history.Session) {
			arrived := registerDeleted(t, s, false)
			t.listChannels("t", false)
			t.log(registerAfter("t", "c", arrived))
			t.stayHealthy()
		}, ""},
		"held back although the client has been heard since": {func(t *tale, s *history.Session) {
			registerDeleted(t, s, true)
			t.listChannels("t", false)
		}, "lacks the channel"},
		"held back for good": {func(t *tale, s *history.Session) {
			registerDeleted(t, s, false)
			t.stayHealthy()
			t.listChannels("t", false)
		}, "lacks the channel"},
		"never committed": {func(t *tale, s *history.Session) {
			registerDeleted(t, s, false)
			t.stayHealthy()
		}, "it is not in effect"},
		"withdrawn while it is held back": {func(t *tale, s *history.Session) {
			registerDeleted(t, s, false)
			t.accept(s, history.Unregister, "t c")
			t.stayHealthy()
			t.listChannels("t", false)
		}, ""},
		"overtaken by the OK of a later change": {func(t *tale, s *history.Session) {
			s.IsNSQD = false
			arrived := registerDeleted(t, s, false)
			t.say(s, history.Register, "u", t.logRegister("u"))
			t.log(registerAfter("t", "c", arrived))
		}, ""},
		"overtaken although the client has been heard since": {func(t *tale, s *history.Session) {
			s.IsNSQD = false
			arrived := registerDeleted(t, s, true)
			t.say(s, history.Register, "u", t.logRegister("u"))
			t.log(registerAfter("t", "c", arrived))
		}, "nobody asked"},
		"proposed before and after the wait": {func(t *tale, s *history.Session) {
			arrived := registerDeleted(t, s, false)
			t.write(createC)
			t.log(registerAfter("t", "c", 0))
			t.log(registerAfter("t", "c", arrived))
		}, ""},
		"proposed three times": {func(t *tale, s *history.Session) {
			arrived := registerDeleted(t, s, false)
			for range 3 {
				t.log(registerAfter("t", "c", arrived))
			}
		}, "not so often"},
		"proposed twice although the peer never responded": {func(t *tale, s *history.Session) {
			arrived := registerDeleted(t, s, false)
			clear(t.l.Answered)
			clear(t.l.Arrived)
			for range 2 {
				t.log(registerAfter("t", "c", arrived))
			}
		}, "not so often"},
		"its topic is registered after each delete that overtakes it": {func(t *tale, s *history.Session) {
			outlastDeletes(t, s, 1)
		}, ""},
		"its topic is registered twice after each delete": {func(t *tale, s *history.Session) {
			outlastDeletes(t, s, 2)
		}, "not so often"},
		"its topic is registered again after it has timed out": {func(t *tale, s *history.Session) {
			timeOutBetweenDeletes(t, s, "", "c")
		}, ""},
		"its topic is registered twice more after it has timed out": {func(t *tale, s *history.Session) {
			timeOutBetweenDeletes(t, s, "", "", "c")
		}, "not so often"},
		"its topic is registered again after its channel": {func(t *tale, s *history.Session) {
			timeOutBetweenDeletes(t, s, "c", "")
		}, "not so often"},
		"committed after the OK of its client's next REGISTER": {func(t *tale, s *history.Session) {
			repeatAfterTimeout(t, s, 1)
		}, ""},
		"committed twice after the OK of its client's next REGISTER": {func(t *tale, s *history.Session) {
			repeatAfterTimeout(t, s, 2)
		}, "not so often"},
	})
}

// repeatAfterTimeout lets a delete overtake the REGISTER of a topic, which times out. The client sends it again and
// gets OK. The peer then registers the topic the given number of times.
func repeatAfterTimeout(t *tale, s *history.Session, times int) {
	s.IsNSQD = false
	t.write(createT)
	arrived := t.l.Last
	t.accept(s, history.Register, "t")
	t.write(deleteT)
	t.log(registerAfter("t", "", arrived))
	deleted := t.l.Last
	t.say(s, history.Register, "t", t.log(registerAfter("t", "", deleted)))
	t.l.Arrived[AnswerKey{s.Label, t.answers[s.Label]}] = deleted
	for range times {
		t.log(registerAfter("t", "", deleted))
	}
}

// timeOutBetweenDeletes lets the REGISTER of a channel time out. An operator deletes the channel, the peer registers
// the topic, and the operator deletes the topic and creates both again. The peer then registers the given channels.
func timeOutBetweenDeletes(t *tale, s *history.Session, channels ...string) {
	s.IsNSQD = false
	t.write(createC)
	arrived := t.l.Last
	t.accept(s, history.Register, "t c")
	t.write(deleteC)
	t.log(registerAfter("t", "", arrived))
	t.write(deleteT)
	t.write(createC)
	for _, channel := range channels {
		t.log(registerAfter("t", channel, arrived))
	}
}

// outlastDeletes lets a client wait for the REGISTER of a deleted channel. Meanwhile an operator twice deletes the
// topic and creates it again, and each time the peer registers the topic the given number of times.
func outlastDeletes(t *tale, s *history.Session, times int) {
	s.IsNSQD = false
	t.write(createC)
	t.write(deleteC)
	called, arrived := t.now, t.l.Last
	t.log(registerAfter("t", "", arrived))
	for range 2 {
		t.write(deleteT)
		t.write(createT)
		for range times {
			t.log(registerAfter("t", "", arrived))
		}
	}
	t.log(registerAfter("t", "c", t.l.Last))
	t.say(s, history.Register, "t c", t.l.Last)
	t.l.Arrived[AnswerKey{s.Label, t.answers[s.Label]}] = arrived
	t.h.Ops[len(t.h.Ops)-1].Call = called
}

func TestRelistUndoesEarlierDeletes(t *testing.T) {
	relistT := history.Op{Kind: history.CreateTopic, Topic: "t", Relist: true}
	// undo registers channel c, makes a delete, and relists the topic.
	undo := func(t *tale, s *history.Session, mistake history.Op) (relisted uint64) {
		t.accept(s, history.Register, "t c")
		t.log(registerAfter("t", "c", 0))
		t.stayHealthy()
		t.write(mistake)
		t.respond(relistT, history.OK, registry.RelistTopic{Topic: "t"})
		return t.l.Last
	}
	judgeStories(t, map[string]deletionStory{
		"registered again": {func(t *tale, s *history.Session) {
			relisted := undo(t, s, deleteT)
			t.wait(6 * time.Second)
			t.log(registerAfter("t", "c", relisted))
			t.listChannels("t", false, "c")
			s.Alive = true
		}, ""},
		"registered again as of the delete": {func(t *tale, s *history.Session) {
			deleted := undo(t, s, deleteT) - 1
			t.wait(6 * time.Second)
			t.log(registerAfter("t", "c", deleted))
		}, ""},
		"registered again after a plain create": {func(t *tale, s *history.Session) {
			undo(t, s, deleteT)
			t.write(deleteT)
			deleted := t.l.Last
			t.write(createT)
			t.wait(6 * time.Second)
			t.log(registerAfter("t", "c", deleted))
		}, "undoes"},
		"never registered again": {func(t *tale, s *history.Session) {
			undo(t, s, deleteT)
			s.Alive = true
		}, "was never done"},
		"deleted again": {func(t *tale, s *history.Session) {
			undo(t, s, deleteT)
			t.write(deleteT)
			s.Alive = true
		}, ""},
		"registered before the nsqd can have deleted it": {func(t *tale, s *history.Session) {
			t.log(registerAfter("t", "c", undo(t, s, deleteT)))
		}, "undoes"},
		"registered although withdrawn": {func(t *tale, s *history.Session) {
			relisted := undo(t, s, deleteT)
			t.accept(s, history.Unregister, "t")
			t.stayHealthy()
			t.wait(3 * time.Second)
			t.log(registerAfter("t", "c", relisted))
		}, "nobody had declared"},
		"registered although deleted afterwards": {func(t *tale, s *history.Session) {
			undo(t, s, deleteT)
			t.write(createC)
			t.write(deleteC)
			t.wait(time.Minute)
			t.log(registerAfter("t", "c", t.l.Last))
		}, "undoes"},
		"a deleted channel that exists again": {func(t *tale, s *history.Session) {
			relisted := undo(t, s, deleteC)
			t.write(createC)
			t.log(registerAfter("t", "c", relisted))
		}, ""},
		"a deleted channel that does not exist": {func(t *tale, s *history.Session) {
			relisted := undo(t, s, deleteC)
			t.wait(6 * time.Second)
			t.log(registerAfter("t", "c", relisted))
		}, "undoes"},
		"nothing was deleted": {func(t *tale, s *history.Session) {
			t.log(registerAfter("t", "c", undo(t, s, createT)))
		}, "nobody asked"},
		"a plain create that relists": {func(t *tale, _ *history.Session) {
			t.respond(createT, history.OK, registry.RelistTopic{Topic: "t"})
		}, "nobody asked"},
		"stored in an older format": {func(t *tale, _ *history.Session) { t.write(relistT) }, ""},
	})
}

func TestEphemeralTopicGoesWithItsDeletedChannels(t *testing.T) {
	// withdraw has the nsqd create and delete the topic before the peer has committed any of that.
	withdraw := func(t *tale, s *history.Session, topic string, channels ...string) (unregisteredAt uint64) {
		for _, channel := range channels {
			t.accept(s, history.Register, topic+" "+channel)
		}
		t.accept(s, history.Unregister, topic)
		for _, channel := range channels {
			t.log(registerAfter(topic, channel, 0))
			t.log(unregisterOf(topic, channel))
			t.log(unregisterOf(topic, ""))
		}
		return t.l.Last
	}
	confirm := func(t *tale, unregisteredAt uint64) {
		t.log(registry.ConfirmDeletion{Topic: ephemeral, UnregisteredAt: unregisteredAt})
	}
	judgeStories(t, map[string]deletionStory{
		"confirmed": {func(t *tale, s *history.Session) {
			confirm(t, withdraw(t, s, ephemeral, "c", "d", "e"))
			t.listChannels(ephemeral, false)
			t.look()
		}, ""},
		"gone without a confirmation": {func(t *tale, s *history.Session) {
			withdraw(t, s, ephemeral, "c")
			t.listChannels(ephemeral, false)
		}, "lacks the channel"},
		"kept for an operator's channel": {func(t *tale, s *history.Session) {
			t.write(history.Op{Kind: history.CreateChannel, Topic: ephemeral, Channel: "d"})
			confirm(t, withdraw(t, s, ephemeral, "c"))
			t.listChannels(ephemeral, false, "c", "d")
			t.write(history.Op{Kind: history.DeleteChannel, Topic: ephemeral, Channel: "d"})
			t.look()
		}, ""},
	})
}

// Porcupine does not take the log's word for it that a topic may go.
func TestOnlyAnUnneededEphemeralTopicIsDropped(t *testing.T) {
	join, leave := action{kind: doRegister, session: 1}, action{kind: doUnregister, session: 1, channel: -1}
	create := action{kind: doCreateChannel}
	for name, c := range map[string]struct {
		ephemeral bool
		before    []action
		want      bool
	}{
		"withdrawn":                 {true, []action{join, leave}, true},
		"created and withdrawn":     {true, []action{create, join, leave}, true},
		"durable":                   {false, []action{join, leave}, false},
		"held":                      {true, []action{join}, false},
		"created for the next nsqd": {true, []action{join, leave, create}, false},
	} {
		var s state
		var ok bool
		fixed := &topic{ephemeral: c.ephemeral}
		first, last := []action{{kind: doIdentify, session: 1}}, []action{{kind: doConfirmDeletion, drops: true}}
		for _, a := range slices.Concat(first, c.before, last) {
			a.topic = fixed
			ok, s = s.step(&a, answer{})
		}
		if ok != c.want || s.exists == c.want {
			t.Errorf("%s: allowed %v, the topic exists %v", name, ok, s.exists)
		}
	}
}

func TestTombstoneEndsWhenItsTopicIsCreatedAgain(t *testing.T) {
	const yes, no = history.Register, history.Unregister
	// end has the nsqd send changes of the topic before and after a tombstone, which its peer then ends.
	end := func(before, after []history.Kind) func(*tale, *history.Session) {
		return func(t *tale, s *history.Session) {
			for _, kind := range before {
				t.accept(s, kind, "t")
			}
			t.logRegister("t")
			t.write(history.Op{Kind: history.Tombstone, Topic: "t", Node: "n1:2"})
			for _, kind := range after {
				t.accept(s, kind, "t")
			}
			t.log(registry.EndTombstone{Topic: "t", Producer: nsqd.ID(), SetAt: t.l.Last})
			info := nsqd
			info.Version = s.Label
			shown := registry.Topic{Producers: []registry.ProducerInfo{info}}
			t.request(history.Op{Kind: history.Lookup, Topic: "t", Shown: shown})
		}
	}
	judgeStories(t, map[string]deletionStory{
		"created again":        {end([]history.Kind{yes}, []history.Kind{no, yes}), ""},
		"only unregistered":    {end([]history.Kind{yes}, []history.Kind{no}), "ends the tombstone"},
		"only registered":      {end([]history.Kind{yes}, []history.Kind{yes}), "ends the tombstone"},
		"created again before": {end([]history.Kind{yes, no, yes}, nil), "ends the tombstone"},
		"unregistered before":  {end([]history.Kind{yes, no}, []history.Kind{yes}), ""},
		"registered twice":     {end([]history.Kind{yes, no, yes}, []history.Kind{yes}), "ends the tombstone"},
	})
}

func TestWithdrawnTopicIsOmitted(t *testing.T) {
	withdraw := func(t *tale, s *history.Session) {
		for _, channel := range []string{"c", "d"} {
			t.accept(s, history.Register, ephemeral+" "+channel)
			t.log(registerAfter(ephemeral, channel, 0))
		}
		t.accept(s, history.Unregister, ephemeral)
		t.log(unregisterOf(ephemeral, ""))
	}
	judgeStories(t, map[string]deletionStory{
		"omitted": {func(t *tale, s *history.Session) {
			withdraw(t, s)
			t.look()
			t.respond(history.Op{Kind: history.Lookup, Topic: ephemeral}, history.NotFound)
			t.listChannels(ephemeral, false, "c", "d")
		}, ""},
		"listed": {func(t *tale, s *history.Session) {
			withdraw(t, s)
			t.look(ephemeral)
		}, "shows the withdrawn topic"},
		"listed by the previous release": {func(t *tale, s *history.Session) {
			withdraw(t, s)
			t.h.OldPeers = []string{"a"}
			t.look(ephemeral)
		}, ""},
		"the leader prunes a channel": {func(t *tale, s *history.Session) {
			withdraw(t, s)
			t.log(registry.Prune{Topic: ephemeral, Channel: "c", ListedAt: t.l.Last})
			t.listChannels(ephemeral, false, "d")
		}, ""},
	})
}
