package check

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/proof/history"
)

// Each case ends with a lookup that omits the only nsqd of a topic.
func TestRepairMayHideAnNSQD(t *testing.T) {
	id := registry.SessionID{Node: peerA, Epoch: 1, Seq: 1}
	do := func(t *tale, op history.Op) {
		op.Client, op.Outcome, op.Peer, op.Call, op.Return = 2, history.OK, "a", t.now+ms, t.now+2*ms
		if !op.Kind.Reads() {
			t.log(commandOf(&op))
		}
		op.Index = t.l.Last
		t.h.Ops, t.now = append(t.h.Ops, &op), t.now+3*ms
	}
	register := func(t *tale, channel string, requestsRepair bool) {
		index := t.log(registry.Register{Session: id, Producer: nsqd.ID(), Topic: "t", Channel: channel})
		t.l.Commands[len(t.l.Commands)-1].requestsRepair = requestsRepair
		t.say(t.h.Sessions[0], history.Register, "t "+channel, index)
	}
	request := func(t *tale) { register(t, "", true) }
	advance := func(t *tale, step registry.RepairStep, index uint64) {
		t.log(registry.AdvanceRepair{Topic: "t", Producer: nsqd.ID(), Index: index, Term: 1, Step: step})
	}
	listOtherHost := func(t *tale) {
		t.log(registry.AdvanceRepair{
			Topic: "t", Producer: nsqd.ID(), Index: t.l.Last, Term: 1, Step: registry.RepairList, Hostname: "other",
		})
	}
	serve := func(t *tale, d time.Duration) {
		for until := t.now + int64(d); t.now < until; t.wait(100 * time.Millisecond) {
			t.look("t")
			do(t, history.Op{Kind: history.CreateTopic, Topic: "t"})
		}
	}
	for _, test := range []struct {
		name    string
		tell    func(*tale)
		allowed bool
	}{
		{"requested", request, true},
		{"pausing", func(t *tale) { request(t); advance(t, registry.RepairPause, t.l.Last) }, true},
		{"an earlier repair is done", func(t *tale) { request(t); advance(t, registry.RepairDone, 1) }, true},
		{"another host is listed", func(t *tale) { request(t); listOtherHost(t) }, true},
		{"after 2 s", func(t *tale) { request(t); serve(t, 2*time.Second) }, true},
		{"after an outage", func(t *tale) { request(t); t.wait(time.Minute) }, true},

		{"not requested", func(t *tale) { register(t, "", false) }, false},
		{"listed before the request", func(t *tale) { register(t, "", false); request(t) }, false},
		{"listed by the leader", func(t *tale) { request(t); advance(t, registry.RepairList, t.l.Last) }, false},
		{"done", func(t *tale) { request(t); advance(t, registry.RepairDone, t.l.Last) }, false},
		{"with a channel", func(t *tale) { request(t); register(t, "c", false) }, false},
		{"4 s after another host", func(t *tale) { request(t); listOtherHost(t); serve(t, 4*time.Second) }, false},
		{"after 4 s", func(t *tale) { request(t); serve(t, 4*time.Second) }, false},
	} {
		tl := &tale{answers: map[string]int{}}
		tl.l.Labels, tl.l.Answered = map[registry.SessionID]string{}, map[AnswerKey]uint64{}
		tl.connect("s1", id)
		do(tl, history.Op{Kind: history.CreateChannel, Topic: "t", Channel: "c"})
		test.tell(tl)
		do(tl, history.Op{Kind: history.Lookup, Topic: "t", Shown: registry.Topic{Channels: []string{"c"}}})

		witness := Witness(&tl.h, &tl.l)
		porcupine, err := Porcupine(&tl.h, &tl.l, time.Minute, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		for judge, v := range map[string]Verdict{"the log checker": witness, "porcupine": porcupine} {
			if allowed := len(v.Violations) == 0; allowed != test.allowed {
				t.Errorf("%s: %s finds %q, want allowed=%t", test.name, judge, v.Violations, test.allowed)
			}
		}
	}
}
