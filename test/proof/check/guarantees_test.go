package check

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

var (
	sessionA = registry.SessionID{Node: peerA, Epoch: 1, Seq: 1}
	sessionB = registry.SessionID{Node: "b-00000000", Epoch: 1, Seq: 1}
)

func (t *tale) logRegister(topic string) uint64 {
	return t.log(registry.Register{Session: sessionA, Producer: nsqd.ID(), Topic: topic})
}

// start connects the nsqd to peer a and registers topic t.
func (t *tale) start() *history.Session {
	s := t.connect("s1", sessionA)
	t.say(s, history.Register, "t", t.logRegister("t"))
	return s
}

// request adds a successful HTTP request to peer a at the end of the log.
func (t *tale) request(op history.Op) {
	op.Outcome, op.Peer, op.Index, op.Call, op.Return = history.OK, "a", t.l.Last, t.now+ms, t.now+2*ms
	t.h.Ops = append(t.h.Ops, &op)
	t.now += 3 * ms
}

// startNSQD connects a verified nsqd to peer a of a cluster that has sessionFormat.
func (t *tale) startNSQD() *history.Session {
	t.log(registry.RaiseFormat{Format: sessionFormat})
	s := t.connect("s1", sessionA)
	s.IsNSQD = true
	return s
}

func (t *tale) logUnregister(topic string) {
	t.log(registry.Unregister{Session: sessionA, Producer: nsqd.ID(), Topic: topic})
}

// write makes an HTTP change through peer a.
func (t *tale) write(op history.Op) {
	t.log(commandOf(&op))
	t.request(op)
}

// stayHealthy has peer a serve reads and other changes for longer than commitTimeout.
func (t *tale) stayHealthy() {
	for end := t.now + commitTimeout + healthyInterval; t.now < end; t.wait(200 * time.Millisecond) {
		t.request(history.Op{Kind: history.Channels, Topic: "other"})
		t.write(history.Op{Kind: history.DeleteTopic, Topic: "other"})
	}
}

func TestAcceptedChangesTakeEffectInOrder(t *testing.T) {
	for name, c := range map[string]struct {
		commit func(*tale)
		want   string
	}{
		"in order":  {func(t *tale) { t.logUnregister("t"); t.logRegister("t") }, ""},
		"coalesced": {func(*tale) {}, ""},
		"swapped":   {func(t *tale) { t.logRegister("t"); t.logUnregister("t") }, "it is not in effect"},
		"lost":      {func(t *tale) { t.logUnregister("t") }, "it is not in effect"},
		"late": {func(t *tale) {
			t.logUnregister("t")
			t.stayHealthy()
			t.logRegister("t")
		}, "it is not in effect"},
		"delayed while the peer serves no reads": {func(t *tale) {
			t.logUnregister("t")
			for range 50 {
				t.write(history.Op{Kind: history.DeleteTopic, Topic: "other"})
				t.wait(200 * time.Millisecond)
			}
			t.logRegister("t")
		}, ""},
		"delayed by an outage": {func(t *tale) {
			t.logUnregister("t")
			t.wait(time.Minute)
			t.logRegister("t")
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s := t.startNSQD()
				t.say(s, history.Register, "t", 0)
				t.logRegister("t")
				t.say(s, history.Unregister, "t", 0)
				t.say(s, history.Register, "t", 0)
				c.commit(t)
				t.stayHealthy()
				s.Alive, s.End = false, t.now
			}, c.want)
		})
	}
}

// Before sessionFormat, a new session adopts what another peer still holds, even if the nsqd has just withdrawn it.
func TestAdoptionExcusesOnlyAnUnregisterThatTookEffect(t *testing.T) {
	withdraw := func(t *tale, s *history.Session) { t.say(s, history.Unregister, "t", 0) }
	commit := func(t *tale, _ *history.Session) { t.logUnregister("t") }
	reopen := func(t *tale, _ *history.Session) {
		t.connect("s3", registry.SessionID{Node: peerA, Epoch: 1, Seq: 2})
		t.look("t")
	}
	type steps []func(*tale, *history.Session)
	for name, c := range map[string]struct {
		steps steps
		want  string
	}{
		"adopted afterwards":  {steps{withdraw, commit, reopen}, ""},
		"lost":                {steps{withdraw, reopen}, "it is not in effect"},
		"lost after adoption": {steps{withdraw, commit, reopen, withdraw}, "it is not in effect"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s := t.start()
				t.connect("s2", sessionB)
				for _, step := range c.steps {
					step(t, s)
				}
				t.stayHealthy()
				s.Alive, s.End = false, t.now
			}, c.want)
		})
	}
}

func TestOnlyAnNSQDGetsAccepted(t *testing.T) {
	judgeTale(t, func(t *tale) {
		s := t.startNSQD()
		t.say(s, history.Register, "t", 0)
		t.logRegister("t")
		s.IsNSQD = false
	}, "only an nsqd")
}

func TestAcknowledgedDeletesStay(t *testing.T) {
	register := registry.Register{Session: sessionA, Producer: nsqd.ID(), Topic: "t"}
	// createAfter commits a command whose condition holds only if it was taken after the delete.
	createAfter := func(t *tale, c registry.Command, after uint64) {
		t.log(registry.UnlessDeleted{Command: c, After: after})
		t.write(history.Op{Kind: history.DeleteTopic, Topic: "other"})
	}
	for name, c := range map[string]struct {
		committed bool // The REGISTER was committed long before the delete.
		then      func(*tale, *history.Session)
		want      string
	}{
		"refused": {false, func(t *tale, _ *history.Session) { createAfter(t, register, 0) }, ""},
		"undone":  {false, func(t *tale, _ *history.Session) { createAfter(t, register, t.l.Last) }, "undoes"},
		"registered again": {false, func(t *tale, s *history.Session) {
			t.say(s, history.Register, "t", 0)
			createAfter(t, register, t.l.Last)
		}, ""},
		"kept by the nsqd": {false, func(t *tale, _ *history.Session) {
			t.wait(6 * time.Second)
			createAfter(t, register, t.l.Last)
		}, ""},
		"created without a session": {false, func(t *tale, _ *history.Session) {
			t.wait(6 * time.Second)
			createAfter(t, registry.CreateTopic{Topic: "t"}, t.l.Last)
		}, "undoes"},
		"restored": {true, func(t *tale, _ *history.Session) {
			t.wait(6 * time.Second)
			createAfter(t, register, t.l.Last)
		}, "undoes"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s := t.startNSQD()
				if t.say(s, history.Register, "t", 0); c.committed {
					t.logRegister("t")
					t.stayHealthy()
				}
				t.write(history.Op{Kind: history.DeleteTopic, Topic: "t"})
				c.then(t, s)
			}, c.want)
		})
	}
}

func TestAbandonedNamesNeedARegister(t *testing.T) {
	for _, c := range []struct {
		topic string
		times int
		want  string
	}{{"t", 1, ""}, {"t", 2, "not so often"}, {"invented", 1, "nobody asked"}} {
		judgeTale(t, func(t *tale) {
			s := t.startNSQD()
			t.say(s, history.Register, "t", 0)
			t.say(s, history.Unregister, "t", 0)
			for range c.times {
				t.log(registry.UnlessDeleted{Command: registry.CreateTopic{Topic: c.topic}})
			}
			t.look(c.topic)
		}, c.want)
	}
}

func TestSweepIsARelease(t *testing.T) {
	unregister := registry.Unregister{Session: sessionB, Producer: nsqd.ID(), Topic: "t"}
	cases := map[registry.Command]string{registry.Release(unregister): "", unregister: "nobody asked"}
	for command, want := range cases {
		judgeTale(t, func(t *tale) {
			t.start()
			t.connect("s2", sessionB) // It adopts the topic.
			t.log(registry.RaiseFormat{Format: sessionFormat})
			t.wait(2 * time.Second)
			t.log(command)
			t.look("t")
		}, want)
	}
}

func TestChannelsHasPendingNames(t *testing.T) {
	for name, c := range map[string]struct {
		withdrawn, deleted bool
		shown              []string
		want               string
	}{
		"pending":               {false, false, []string{"c"}, ""},
		"pending but missing":   {false, false, nil, "lacks the channel"},
		"withdrawn":             {true, false, []string{"c"}, ""},
		"withdrawn but missing": {true, false, nil, "lacks the channel"},
		"deleted":               {false, true, nil, ""},
		"deleted but named":     {false, true, []string{"c"}, "not registered"},
		"invented":              {false, false, []string{"c", "d"}, "not registered"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s := t.startNSQD()
				if t.say(s, history.Register, "t c", 0); c.withdrawn {
					t.say(s, history.Unregister, "t c", 0)
				}
				if c.deleted {
					t.write(history.Op{Kind: history.DeleteTopic, Topic: "t"})
				}
				shown := registry.Topic{Channels: c.shown}
				t.request(history.Op{Kind: history.Channels, Topic: "t", Shown: shown, Stale: len(c.shown) > 0})
				s.Alive, s.End = false, t.now
			}, c.want)
		})
	}
}

func TestOrphanGuarantee(t *testing.T) {
	closeB := func(t *tale, _ *history.Session) {
		other := t.connect("s2", sessionB)
		other.Alive, other.End = false, t.now
		t.log(registry.CloseSession{Session: sessionB, Producer: nsqd.ID()})
		t.look("t")
	}
	for name, c := range map[string]struct {
		before func(*tale, *history.Session)
		want   string
	}{
		"only peer":        {func(*tale, *history.Session) {}, "not superseded"},
		"redundant":        {func(t *tale, _ *history.Session) { t.connect("s2", sessionB) }, ""},
		"closed elsewhere": {closeB, ""},
		"other peer lacks a name": {func(t *tale, s *history.Session) {
			t.connect("s2", sessionB)
			t.say(s, history.Register, "u", t.logRegister("u"))
		}, "not superseded"},
		"other peer has lacked a name for long": {func(t *tale, s *history.Session) {
			t.connect("s2", sessionB)
			t.say(s, history.Register, "u", t.logRegister("u"))
			t.wait(6 * time.Second)
		}, ""},
		"closed elsewhere long before the loss": {func(t *tale, s *history.Session) {
			closeB(t, s)
			t.wait(time.Minute)
			t.say(s, history.Register, "t", t.l.Last)
			t.wait(6 * time.Second)
		}, "not superseded"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s := t.start()
				c.before(t, s)
				t.log(registry.EndOrphan{Session: sessionA, Producer: nsqd.ID(), Term: 1})
				t.write(history.Op{Kind: history.DeleteTopic, Topic: "other"})
				s.Alive, s.End = false, t.now
			}, c.want)
		})
	}
}

func TestFallbackGuarantee(t *testing.T) {
	const register, unregister = history.Register, history.Unregister
	for _, c := range []struct {
		name              string
		refused           history.Kind // The nsqd's command for the topic that got E_UNAVAILABLE, if any.
		topic             string
		listed, staleMode bool
		want              string
	}{
		{"committed", 0, "t", true, true, ""},
		{"committed but missing", 0, "t", false, true, "lacks"},
		{"pending", register, "new", true, true, ""},
		{"pending but missing", register, "new", false, true, "lacks"},
		{"withdrawn", unregister, "t", false, true, ""},
		{"withdrawn but listed", unregister, "t", true, true, "was withdrawn"},
		{"invented", 0, "new", true, true, "not registered"},
		{"wrong mode", 0, "t", true, false, "-on-no-quorum=error"},
	} {
		t.Run(c.name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s := t.start()
				if c.refused != 0 {
					t.say(s, c.refused, c.topic, 0)
				}
				lookup := history.Op{Kind: history.Lookup, Topic: c.topic, Stale: true}
				if c.listed {
					lookup.Shown.Producers = []registry.ProducerInfo{nsqd}
				}
				t.request(lookup)
				s.Alive, s.End, t.h.StaleMode = false, t.now, c.staleMode
			}, c.want)
		})
	}
}

func TestFallbackDropsTheTombstoneOfADeletedTopic(t *testing.T) {
	for name, c := range map[string]struct {
		age     time.Duration
		deleted bool
		want    string
	}{
		"restarted":     {api.UnknownAge, true, ""},
		"not restarted": {time.Minute, true, "not registered"},
		"not deleted":   {api.UnknownAge, false, "not registered"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s := t.start()
				t.write(history.Op{Kind: history.Tombstone, Topic: "t", Node: "n1:2"})
				applied := t.l.Last
				if c.deleted {
					t.write(history.Op{Kind: history.DeleteTopic, Topic: "t"})
				}
				shown := registry.Topic{Producers: []registry.ProducerInfo{nsqd}}
				t.request(history.Op{Kind: history.Lookup, Topic: "t", Stale: true, Age: c.age, Shown: shown})
				t.h.Ops[len(t.h.Ops)-1].Index = applied
				s.Alive, s.End, t.h.StaleMode = false, t.now, true
			}, c.want)
		})
	}
}
