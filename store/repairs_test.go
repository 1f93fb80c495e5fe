package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func registerAndRepair(node registry.NodeID, seq uint64, host, topic string) op {
	return func(c *store.Change) registry.Result { return c.RegisterAndRepair(sid(node, seq), id(host), topic) }
}

// advance applies a step to the first repair.
func advance(step registry.RepairStep) op {
	return func(c *store.Change) registry.Result {
		for _, r := range c.RepairTasks() {
			return c.AdvanceRepair(registry.AdvanceRepair{
				Topic: r.Topic, Producer: r.NSQD.ID(), Index: r.Version, Step: step, Failure: "timeout",
			})
		}
		return registry.ResultUnchanged
	}
}

// repairState describes the lookup of topic t, the gaps and the repairs.
func (w *world) repairState() string {
	var words []string
	add := func(condition bool, word string) {
		if condition {
			words = append(words, word)
		}
	}
	w.view(func(v *store.View) error {
		topic, _ := v.Topic("t")
		add(len(topic.Producers) > 0, "listed")
		for _, g := range slices.Concat(v.ChannelGaps(nil, 10), v.LegacyGaps()) {
			add(!g.Repairing, "gap")
			add(g.Repairing, "exposed")
			add(g.Failure != "", g.Failure)
		}
		for _, r := range v.Repairs() {
			add(true, "repair")
			add(r.Pausing, "pausing")
			add(!r.Connected, "away")
		}
		for _, p := range v.Past() {
			add(p.Kind == registry.ChannelsRepaired, "repaired")
		}
		return v.Check()
	})
	return strings.Join(words, " ")
}

func TestLegacyGapsAndRepairs(t *testing.T) {
	var (
		plain, request = register(nodeA, 1, "p1", "t", ""), registerAndRepair(nodeA, 1, "p1", "t")
		openB, fromB   = open(nodeB, 1, "p1"), registerAndRepair(nodeB, 1, "p1", "t")
		channel, leave = register(nodeA, 1, "p1", "t", "c"), closing(nodeA, 1, "p1")
		reopen, again  = open(nodeA, 2, "p1"), registerAndRepair(nodeA, 2, "p1", "t")
		deleteOnNSQD   = unregister(nodeA, 1, "p1", "t", "c")
		pause, fail    = advance(registry.RepairPause), advance(registry.RepairFailed)
	)
	release := func(c *store.Change) registry.Result { return c.Release(sid(nodeA, 1), id("p1"), "t", "c") }
	for name, tt := range map[string]struct {
		ops  []op
		want string
	}{
		"without the flag":     {[]op{plain}, "listed gap"},
		"with the flag":        {[]op{request}, "repair"},
		"session is not open":  {[]op{again}, ""},
		"channel comes first":  {[]op{channel, openB, fromB}, "listed"},
		"channel closes a gap": {[]op{plain, channel}, "listed"},
		"channel cancels":      {[]op{request, channel}, "listed"},
		"ephemeral channel":    {[]op{request, register(nodeA, 1, "p1", "t", "e#ephemeral")}, "listed"},
		"no durable channel":   {[]op{deleteChannel("t", "c"), createChannel("t", "e#ephemeral"), request}, "listed"},

		"second peer":                  {[]op{request, openB, fromB}, "repair"},
		"second peer without the flag": {[]op{request, openB, register(nodeB, 1, "p1", "t", "")}, "repair"},
		"first peer without the flag":  {[]op{plain, openB, fromB}, "listed exposed repair"},
		"second peer after a failure":  {[]op{request, fail, openB, fromB}, "listed gap timeout"},

		"overdue":               {[]op{request, advance(registry.RepairList)}, "listed exposed repair"},
		"pausing":               {[]op{request, pause}, "repair pausing"},
		"channel while pausing": {[]op{request, pause, channel}, "listed repair pausing"},
		"done":                  {[]op{request, pause, channel, advance(registry.RepairDone)}, "listed repaired"},
		"done before REGISTER":  {[]op{request, pause, advance(registry.RepairDone)}, "listed repaired"},
		"unneeded":              {[]op{request, advance(registry.RepairUnneeded)}, "listed"},
		"failed":                {[]op{request, pause, fail}, "listed gap timeout"},

		"nsqd leaves":                {[]op{request, leave}, ""},
		"nsqd leaves while pausing":  {[]op{request, pause, leave}, "repair pausing away"},
		"nsqd returns while pausing": {[]op{request, pause, leave, reopen, again}, "repair pausing"},
		"returns without the flag": {
			[]op{request, pause, leave, reopen, register(nodeA, 2, "p1", "t", "")}, "listed exposed repair pausing",
		},
		"restart after a failure":     {[]op{request, fail, leave, reopen, again}, "repair"},
		"topic deleted":               {[]op{request, deleteTopic("t")}, ""},
		"topic deleted while pausing": {[]op{request, pause, deleteTopic("t")}, "repair pausing"},
		"topic deleted on the nsqd":   {[]op{request, unregister(nodeA, 1, "p1", "t", "")}, ""},
		"last channel deleted":        {[]op{plain, deleteChannel("t", "c")}, "listed"},

		"intended":                  {[]op{channel, deleteOnNSQD, openB, fromB}, "listed"},
		"intended across a restart": {[]op{channel, deleteOnNSQD, leave, reopen, again}, "listed"},
		"intended, one peer missed it": {[]op{
			channel, openB, register(nodeB, 1, "p1", "t", "c"), deleteOnNSQD, closing(nodeB, 1, "p1"),
			leave, reopen, again,
		}, "listed"},
		"intended despite an ephemeral channel": {
			[]op{channel, deleteOnNSQD, register(nodeA, 1, "p1", "t", "e#ephemeral"), leave, reopen, again}, "listed",
		},
		"not intended: channel is back": {[]op{channel, deleteOnNSQD, channel, leave, reopen, again}, "repair"},
		"not intended: another remains": {
			[]op{channel, register(nodeA, 1, "p1", "t", "d"), deleteOnNSQD, leave, reopen, again}, "repair",
		},
		"not intended: released by lookupd": {[]op{channel, release, leave, reopen, again}, "repair"},
		"not intended: new topic on the nsqd": {
			[]op{channel, deleteOnNSQD, unregister(nodeA, 1, "p1", "t", ""), request}, "repair",
		},
		"not intended: new topic in the registry": {
			[]op{channel, deleteOnNSQD, leave, deleteTopic("t"), createChannel("t", "c"), reopen, again}, "repair",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.SessionFormat), createChannel("t", "c"), open(nodeA, 1, "p1"))
			for _, o := range tt.ops {
				w.do(o)
			}
			if got := w.repairState(); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestOlderFormatsRecordNoGap(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.RetirementFormat), createChannel("t", "c"), open(nodeA, 1, "p1"),
		register(nodeA, 1, "p1", "t", ""))
	if got := w.repairState(); got != "listed" {
		t.Errorf("got %q", got)
	}
}

func TestChannelGapsAreLimitedByAgeAndNumber(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.RepairFormat), createChannel("t", "c"), open(nodeA, 1, "hidden"),
		registerAndRepair(nodeA, 1, "hidden", "t"))
	var all []registry.ChannelGap
	for _, host := range []string{"p2", "p3", "p4", "p1"} {
		w.at += minute
		w.must(open(nodeA, 1, host), register(nodeA, 1, host, "t", ""))
		all = append(all, registry.ChannelGap{Topic: "t", NSQD: id(host), At: w.at})
	}
	isLatest := func(at int64) bool { return at == w.at }
	for limit := 1; limit <= 4; limit++ {
		got := query(w, func(v *store.View) []registry.ChannelGap { return v.ChannelGaps(isLatest, limit) })
		expect(t, fmt.Sprint("limit ", limit), got, all[:min(limit, 3)])
	}
}

// An nsqd that returns under another address still has the paused topic, which the leader must unpause there.
func TestPauseFollowsAnNSQDToItsNewAddress(t *testing.T) {
	step := func(host string, step registry.RepairStep, movable bool) op {
		return func(c *store.Change) registry.Result {
			index, _ := c.Applied()
			return c.AdvanceRepair(registry.AdvanceRepair{
				Topic: "t", Producer: id(host), Index: index, Step: step, Movable: movable, To: id("p2"),
			})
		}
	}
	pause, leaves := step("p1", registry.RepairPause, true), closing(nodeA, 1, "p1")
	comes, request := open(nodeA, 1, "p2"), registerAndRepair(nodeA, 1, "p2", "t")
	for name, tt := range map[string]struct {
		ops    []op
		result registry.Result
		paused string
	}{
		"moved":               {[]op{pause, leaves, comes}, changed, "[p2]"},
		"registered there":    {[]op{pause, leaves, comes, request}, changed, "[p2]"},
		"not movable":         {[]op{step("p1", registry.RepairPause, false), leaves, comes}, unchanged, "[p1]"},
		"old address is back": {[]op{pause, comes}, unchanged, "[p1]"},
		"new address is gone": {[]op{pause, leaves}, unchanged, "[p1]"},
		"has its own pause": {
			[]op{pause, leaves, comes, request, step("p2", registry.RepairPause, true)}, unchanged, "[p1 p2]",
		},
	} {
		w := newWorld(t)
		w.must(raiseTo(store.RepairFormat), createChannel("t", "c"), open(nodeA, 1, "p1"),
			registerAndRepair(nodeA, 1, "p1", "t"))
		w.must(tt.ops...)
		expect(t, name, w.do(step("p1", registry.RepairMove, false)), tt.result)
		var paused []string
		for _, task := range query(w, (*store.View).RepairTasks) {
			if task.Pausing && !task.Filling && !task.PausedByOther {
				paused = append(paused, short(task.NSQD.ID()))
			}
		}
		expect(t, name, paused, tt.paused)
	}
}

func TestRepairTasksOmitWhatTheLeaderCannotAdvance(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.RepairFormat), createChannel("t", "c"), open(nodeA, 1, "p1"), open(nodeA, 1, "p2"),
		open(nodeA, 1, "p3"), registerAndRepair(nodeA, 1, "p1", "t"), advance(registry.RepairFill),
		closing(nodeA, 1, "p1"), registerAndRepair(nodeA, 1, "p2", "t"), register(nodeA, 1, "p3", "t", ""))
	requested := w.index - 1
	expect(t, "repairs", len(query(w, (*store.View).Repairs)), 2)
	expect(t, "tasks", query(w, (*store.View).RepairTasks), []store.RepairTask{
		{
			Repair:  registry.Repair{Topic: "t", NSQD: info("p2"), Connected: true, Index: requested, Hidden: true},
			Version: requested,
		},
		{Repair: registry.Repair{Topic: "t", NSQD: info("p3"), Connected: true}, Version: w.index},
	})
}

func TestRepairRemembersAnNSQDThatIsAway(t *testing.T) {
	w := newWorld(t)
	w.at = minute
	w.must(raiseTo(store.SessionFormat), createChannel("t", "c"), open(nodeA, 1, "p1"),
		registerAndRepair(nodeA, 1, "p1", "t"))
	want := registry.Repair{Topic: "t", NSQD: info("p1"), Index: w.index, Pausing: true, PausingAt: minute}
	w.must(advance(registry.RepairPause), closing(nodeA, 1, "p1"))
	restored, err := read(t, written(t, w.state))
	if err == nil {
		err = restored.View(func(v *store.View) error {
			if got := v.Repairs(); !slices.Equal(got, []registry.Repair{want}) {
				t.Errorf("got %+v, want %+v", got, want)
			}
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestStepOfAnEarlierRequestIsRefused(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.SessionFormat), createChannel("t", "c"), open(nodeA, 1, "p1"),
		registerAndRepair(nodeA, 1, "p1", "t"))
	done := registry.AdvanceRepair{Topic: "t", Producer: id("p1"), Index: w.index, Step: registry.RepairDone}
	w.must(advance(registry.RepairPause), closing(nodeA, 1, "p1"), open(nodeA, 2, "p1"),
		registerAndRepair(nodeA, 2, "p1", "t"))
	result := w.do(func(c *store.Change) registry.Result { return c.AdvanceRepair(done) })
	if got := w.repairState(); result != registry.ResultUnchanged || got != "repair pausing" {
		t.Errorf("result %v, state %q", result, got)
	}
}

// Long polls rely on the events, so these must report each nsqd that a repair hides or lists.
func TestEventsFollowRepairs(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 3))
			w, m, known, hidden := newWorld(t), newModel(), lookups{"": {}}, 0
			w.must(raiseTo(store.SessionFormat))
			followed := 0 // followed counts the events of the transaction that known has seen.
			step := func(c *store.Change) registry.Result {
				o, what := advance(registry.RepairStep(1+random.IntN(5))), "advance"
				switch n := random.IntN(20); {
				case w.index == 1002:
					o, what = raiseTo(store.RepairFormat), "raise"
				case n < 5:
					host, topic := fmt.Sprint("p", 1+random.IntN(4)), []string{"t", "u", "e#ephemeral"}[random.IntN(3)]
					o, what = registerAndRepair(nodeA, m.sessions[holder{host, nodeA}].seq, host, topic), "request"
				case n < 19:
					o, what = randomOp(random, m, w.index)
				}
				result := o(c)
				c.EndEntry()
				if err := errors.Join(known.follow(c.Events()[followed:]), c.Check()); err != nil {
					t.Fatalf("%s: %v", what, err)
				}
				followed = len(c.Events())
				for _, name := range c.Topics() {
					topic, _ := c.Topic(name)
					unknown := func(p registry.ProducerInfo) bool { return !known[name][string(p.ID())] }
					if slices.ContainsFunc(topic.Producers, unknown) ||
						len(known[name]) != len(topic.Producers)+len(topic.Channels) {
						t.Fatalf("after %s: the events say %v, the lookup %+v", what, known[name], topic)
					}
				}
				if slices.ContainsFunc(c.Repairs(), func(r registry.Repair) bool { return r.Hidden }) {
					hidden++
				}
				return result
			}
			for range 100 {
				followed = 0
				w.doAll(slices.Repeat([]op{step}, 20)...)
			}
			if hidden == 0 {
				t.Error("no repair has hidden an nsqd")
			}
		})
	}
}
