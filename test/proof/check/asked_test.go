package check

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

// tale is a history of one nsqd that is told step by step, with its log.
type tale struct {
	h       history.History
	l       Log
	now     int64
	answers map[string]int
}

var nsqd = registry.ProducerInfo{BroadcastAddress: "n1", TCPPort: 1, HTTPPort: 2, Version: "1"}

func (t *tale) wait(d time.Duration) { t.now += int64(d) }

func (t *tale) log(c registry.Command) uint64 {
	t.l.Last++
	t.l.Commands = append(t.l.Commands, Command{Index: t.l.Last, Term: 1, Origin: peerA, Command: c})
	return t.l.Last
}

// connect begins a connection, whose session is opened.
func (t *tale) connect(host string, id registry.SessionID) *history.Session {
	s := &history.Session{
		Number: len(t.h.Sessions) + 1, Producer: nsqd.ID(), Label: host, Peer: id.Node.Name(),
		Identify: t.now, End: history.Forever, Alive: true,
	}
	t.h.Sessions = append(t.h.Sessions, s)
	t.open(host, id)
	return s
}

func (t *tale) open(host string, id registry.SessionID) {
	info := nsqd
	info.Version = host
	t.l.Labels[id] = host
	t.log(registry.OpenSession{Session: id, Producer: info})
}

// say is a REGISTER or UNREGISTER that is answered OK because of an index, or
// E_UNAVAILABLE if that is 0. An nsqd gets ACCEPTED instead. The name is a topic or "topic channel".
func (t *tale) say(s *history.Session, kind history.Kind, name string, index uint64) {
	topic, channel, _ := strings.Cut(name, " ")
	t.answers[s.Label]++
	op := &history.Op{
		Client: 1, Kind: kind, Outcome: history.OK, Peer: s.Peer, Session: s.Number, N: t.answers[s.Label],
		Topic: topic, Channel: channel, Call: t.now + ms, Return: t.now + 2*ms,
	}
	if t.now += 3 * ms; index == 0 {
		op.Outcome, op.Return, op.Queued = history.Unknown, history.Forever, true
		if op.QueuedAt = op.Call + ms; s.IsNSQD {
			op.Outcome = history.Accepted
		}
		t.l.Answered[AnswerKey{s.Label, op.N}] = t.l.Last
	} else {
		t.l.Answered[AnswerKey{s.Label, op.N}] = index
	}
	t.h.Ops = append(t.h.Ops, op)
}

// look is a read that shows what there is at the end of the log.
func (t *tale) look(topics ...string) {
	t.h.Ops = append(t.h.Ops, &history.Op{
		Client: 2, Kind: history.Topics, Outcome: history.OK, Peer: "a", Topics: topics, Index: t.l.Last, Call: t.now + ms, Return: t.now + 2*ms,
	})
	t.now += 3 * ms
}

// What a peer proposes for its nsqds must have a cause, and must be done.
func TestCausesOfCommands(t *testing.T) {
	const yes, no = history.Register, history.Unregister
	var (
		a1 = registry.SessionID{Node: peerA, Epoch: 1, Seq: 1}
		a2 = registry.SessionID{Node: peerA, Epoch: 1, Seq: 2}
		b1 = registry.SessionID{Node: "b-00000000", Epoch: 1, Seq: 1}
	)
	register := func(id registry.SessionID) registry.Command {
		return registry.Register{Session: id, Producer: nsqd.ID(), Topic: "t"}
	}
	unregister := func(id registry.SessionID) registry.Command {
		return registry.Unregister{Session: id, Producer: nsqd.ID(), Topic: "t"}
	}
	// adopted has t declared at peer a, and a connection to peer b that takes it over.
	adopted := func(t *tale) *history.Session {
		t.say(t.connect("s1", a1), yes, "t", t.log(register(a1)))
		return t.connect("s2", b1)
	}
	for name, c := range map[string]struct {
		tell    func(t *tale)
		witness string // part of what it says, "" for nothing
	}{
		"adopted and declared": {func(t *tale) {
			t.say(adopted(t), yes, "t", t.l.Last)
		}, ""},
		"adopted and not declared": {func(t *tale) {
			s := adopted(t)
			t.wait(6 * time.Second)
			t.log(unregister(b1))
			t.look("t")
			s.Swept = true
		}, ""},
		"removed at once": {func(t *tale) {
			adopted(t)
			t.wait(time.Second)
			t.log(unregister(b1))
			t.look("t")
		}, "before nsqd had time"},
		"removed though declared": {func(t *tale) {
			t.say(adopted(t), yes, "t", t.l.Last)
			t.wait(6 * time.Second)
			t.log(unregister(b1))
			t.look("t")
		}, "it was declared at that time by s2"},
		"never removed": {func(t *tale) {
			adopted(t).Swept = true
		}, "holds {t } to the end"},
		"removed twice": {func(t *tale) {
			adopted(t)
			t.wait(6 * time.Second)
			t.log(unregister(b1))
			t.log(unregister(b1))
			t.look("t")
		}, "not so often"},
		"restored because another connection came and went": {func(t *tale) {
			s := t.connect("s1", a1)
			t.h.Sessions = append(t.h.Sessions, &history.Session{
				Number: 2, Producer: nsqd.ID(), Label: "s2", Peer: "a",
			})
			t.say(s, yes, "t", t.log(register(a1)))
			t.log(register(a1))
		}, ""},
		"registered twice": {func(t *tale) {
			s := t.connect("s1", a1)
			t.log(register(a1))
			t.say(s, yes, "t", t.log(register(a1)))
		}, "not so often"},
		"registered again after the answer": {func(t *tale) {
			t.say(t.connect("s1", a1), yes, "t", t.log(register(a1)))
			t.log(register(a1))
		}, "not so often"},
		"withdrawn and back": {func(t *tale) {
			s := t.connect("s1", a1)
			t.say(s, yes, "t", t.log(register(a1)))
			t.say(s, no, "t", t.log(unregister(a1)))
			t.log(register(a1))
		}, "nobody had declared it"},
		"refused, and so already": {func(t *tale) {
			t.say(adopted(t), yes, "t", 0)
		}, ""},
		"refused and done later": {func(t *tale) {
			s := t.connect("s1", a1)
			t.say(s, yes, "t", 0)
			t.log(register(a1))
		}, ""},
		"refused and forgotten": {func(t *tale) {
			t.say(t.connect("s1", a1), yes, "t", 0)
		}, "never done"},
		"a withdrawal forgotten": {func(t *tale) {
			s := t.connect("s1", a1)
			t.say(s, yes, "t", t.log(register(a1)))
			t.say(s, no, "t", 0)
		}, "never done"},
		"withdrawn in an outage, and done when nsqd has connected again": {func(t *tale) {
			s := t.connect("s1", a1)
			t.say(s, yes, "t", t.log(register(a1)))
			t.say(s, no, "t", 0)
			s.Alive, s.End = false, t.now
			t.log(registry.CloseSession{Session: a1, Producer: nsqd.ID()})
			t.connect("s2", a2)
			t.log(unregister(a2))
			t.look("t")
		}, ""},
		"sent again after it was refused": {func(t *tale) {
			t.l.OrphansEnd = true
			s := t.connect("s1", a1)
			t.log(registry.EndOrphan{Session: a1, Producer: nsqd.ID(), Term: 1})
			t.log(unregister(a1))
			t.open("s1", a2)
			t.say(s, no, "t", t.log(unregister(a2)))
		}, ""},
		"deleted by others": {func(t *tale) {
			t.say(t.connect("s1", a1), yes, "t", t.log(register(a1)))
			t.h.Ops = append(t.h.Ops, &history.Op{Kind: history.DeleteTopic, Outcome: history.OK, Peer: "a", Topic: "t", Call: t.now, Return: t.now + ms, Index: t.log(registry.DeleteTopic{Topic: "t"})})
		}, ""},
		"opened again, and all declared anew": {func(t *tale) {
			t.l.OrphansEnd = true
			t.say(t.connect("s1", a1), yes, "t", t.log(register(a1)))
			t.log(registry.EndOrphan{Session: a1, Producer: nsqd.ID(), Term: 1})
			t.open("s1", a2)
			t.log(register(a2))
		}, ""},
		"opened again, and all declared three times": {func(t *tale) {
			t.l.OrphansEnd = true
			t.say(t.connect("s1", a1), yes, "t", t.log(register(a1)))
			t.log(registry.EndOrphan{Session: a1, Producer: nsqd.ID(), Term: 1})
			t.open("s1", a2)
			for range 3 {
				t.log(register(a2))
			}
		}, "not so often"},
		"opened again, and nothing declared": {func(t *tale) {
			t.l.OrphansEnd = true
			t.say(t.connect("s1", a1), yes, "t", t.log(register(a1)))
			t.log(registry.EndOrphan{Session: a1, Producer: nsqd.ID(), Term: 1})
			t.open("s1", a2)
		}, "never done"},
		"opened again without need": {func(t *tale) {
			t.connect("s1", a1)
			t.open("s1", a2)
		}, "which has a-00000000/1/1 open"},
		"an older connection has it, too": {func(t *tale) {
			s := t.connect("s1", a1)
			t.say(s, yes, "t", t.log(register(a1)))
			s.Alive, s.End = false, t.now
			t.say(t.connect("s2", a2), no, "t", t.l.Last)
			t.look("t")
		}, ""},
		"an older connection that had ended": {func(t *tale) {
			s := t.connect("s1", a1)
			t.say(s, yes, "t", t.log(register(a1)))
			s.Alive, s.End = false, t.now
			t.connect("s2", b1)
			t.log(registry.CloseSession{Session: a1, Producer: nsqd.ID()})
			s = t.connect("s3", a2)
			t.say(s, no, "t", t.l.Last)
		}, "no entry does it"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, c.tell, c.witness)
		})
	}
}

// judgeTale expects a violation that contains want or, if want is empty, none from either checker.
func judgeTale(t *testing.T, tell func(*tale), want string) {
	t.Helper()
	story := &tale{answers: map[string]int{}}
	story.l = Log{Labels: map[registry.SessionID]string{}, Answered: map[AnswerKey]uint64{}}
	tell(story)
	slices.SortStableFunc(story.h.Ops, func(a, b *history.Op) int { return int(a.Call - b.Call) })
	said := strings.Join(Witness(&story.h, &story.l).Violations, "\n")
	if (said == "") != (want == "") || !strings.Contains(said, want) {
		t.Errorf("the witness says %q, want %q", said, want)
	}
	if want != "" {
		return
	}
	if v, err := Porcupine(&story.h, &story.l, time.Minute, t.TempDir()); err != nil || len(v.Violations) > 0 {
		t.Errorf("porcupine: %q %v", v.Violations, err)
	}
}
