package check

import (
	"testing"
	"time"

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

func TestShortcutGuarantee(t *testing.T) {
	for _, c := range []struct {
		name      string
		earlier   int           // REGISTERs before the one that races with the delete.
		deleteAge time.Duration // How long before it the delete was acknowledged.
		repairs   int
		want      string
	}{
		{"repaired", shortcutThreshold, 0, 1, ""},
		{"lost", shortcutThreshold, 0, 0, "lost to an earlier delete"},
		{"repaired too often", shortcutThreshold, 0, 3, "not so often"},
		{"state too old", shortcutThreshold, 300 * time.Millisecond, 1, "too old"},
		{"too early in the connection", shortcutThreshold - 1, 0, 1, "rests on less"},
	} {
		t.Run(c.name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				s, before := t.start(), t.l.Last
				for range c.earlier - 1 {
					t.say(s, history.Register, "t", before)
				}
				t.log(registry.DeleteTopic{Topic: "t"})
				t.request(history.Op{Kind: history.DeleteTopic, Topic: "t"})
				t.wait(c.deleteAge)
				t.say(s, history.Register, "t", before)
				t.h.Ops[len(t.h.Ops)-1].Initial = true
				for range c.repairs {
					t.logRegister("t")
				}
				t.wait(3 * time.Second)
				t.say(s, history.Unregister, "other", t.l.Last)
				t.say(s, history.Unregister, "other", t.l.Last)
			}, c.want)
		})
	}
}

func TestOnlyListedNamesArePredicted(t *testing.T) {
	for topic, want := range map[string]string{"listed": "", "unlisted": "nobody had declared it"} {
		judgeTale(t, func(t *tale) {
			t.start().Listed = []registry.Name{{Topic: "listed", Channel: "c"}}
			t.logRegister(topic)
			t.look(topic, "t")
		}, want)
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
		"closed elsewhere long before the loss": {func(t *tale, s *history.Session) {
			closeB(t, s)
			t.wait(time.Minute)
			t.say(s, history.Register, "t", t.l.Last)
		}, "not superseded"},
	} {
		t.Run(name, func(t *testing.T) {
			judgeTale(t, func(t *tale) {
				c.before(t, t.start())
				t.log(registry.EndOrphan{Session: sessionA, Producer: nsqd.ID(), Term: 1})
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
