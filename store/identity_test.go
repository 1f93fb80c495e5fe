package store_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// onHost opens a session for the nsqd at an address, whose process runs on a host.
func onHost(address, hostname string, startTime int64) op {
	nsqd := info(address)
	nsqd.Hostname = hostname
	return openProcess(nodeA, 1, nsqd, startTime)
}

// stepOn applies a step to the task of a host, or to whichever task is left if that has none.
func stepOn(hostname string, step registry.RepairStep, to registry.ProducerID) op {
	return func(c *store.Change) registry.Result {
		advance := registry.AdvanceRepair{
			Topic: "t", Producer: id("p1"), Hostname: hostname, Step: step, Movable: true, To: to,
		}
		for _, task := range c.RepairTasks() {
			advance.Index = max(advance.Index, task.Version)
		}
		return c.AdvanceRepair(advance)
	}
}

// forget forgets topic t on p1, as it was listed lag entries ago.
func forget(lag uint64) op {
	return func(c *store.Change) registry.Result {
		index, _ := c.Applied()
		return c.Forget(registry.Forget{Topic: "t", Producer: id("p1"), ListedAt: index - 1 - lag})
	}
}

// pauses describes each pause as HOSTNAME@ADDRESS, with a * if its nsqd is connected.
func (w *world) pauses() string {
	var words []string
	w.view(func(v *store.View) error {
		for _, r := range v.Repairs() {
			if r.Pausing {
				mark := map[bool]string{true: "*"}[r.Connected]
				words = append(words, r.NSQD.Hostname+"@"+r.NSQD.BroadcastAddress+mark)
			}
		}
		return v.Check()
	})
	return strings.Join(words, " ")
}

func TestPauseBelongsToItsHost(t *testing.T) {
	var (
		request, leave = registerAndRepair(nodeA, 1, "p1", "t"), closing(nodeA, 1, "p1")
		a, b           = onHost("p1", "a", 10), onHost("p1", "b", 20)
		aBack, aMoved  = onHost("p1", "a", 30), onHost("p2", "a", 30)
		pauseB, doneB  = stepOn("b", registry.RepairPause, ""), stepOn("b", registry.RepairDone, "")
		move           = stepOn("a", registry.RepairMove, id("p2"))
	)
	for name, tt := range map[string]struct {
		ops  []op
		want string
	}{
		"another host connects":           {[]op{leave, b}, "a@p1"},
		"it gets the topic":               {[]op{leave, b, request}, "a@p1"},
		"it replaces an open session":     {[]op{b, request}, "a@p1"},
		"it joins an open session":        {[]op{onHost("p1", "b", 0)}, "a@p1"},
		"it is paused too":                {[]op{leave, b, request, pauseB}, "b@p1* a@p1"},
		"its repair ends":                 {[]op{leave, b, request, pauseB, doneB}, "a@p1"},
		"its step comes before its topic": {[]op{leave, b, doneB}, "a@p1"},
		"a step for the first comes late": {
			[]op{leave, b, request, pauseB, stepOn("a", registry.RepairDone, "")},
			"b@p1* a@p1",
		},
		"the first returns":                 {[]op{leave, b, request, leave, aBack}, "a@p1*"},
		"it returns to the other's pause":   {[]op{leave, b, request, pauseB, leave, aBack}, "a@p1* b@p1"},
		"it returns elsewhere":              {[]op{leave, b, request, aMoved, move}, "a@p2*"},
		"the same before the other's topic": {[]op{leave, b, aMoved, move}, "a@p2*"},
		"a third host is no successor":      {[]op{leave, b, request, onHost("p2", "c", 30), move}, "a@p1"},

		"forgotten":                     {[]op{leave, forget(0)}, ""},
		"not while it is connected":     {[]op{forget(0)}, "a@p1*"},
		"not after it was back":         {[]op{leave, aBack, request, leave, forget(3)}, "a@p1"},
		"forgotten beside another host": {[]op{leave, b, request, pauseB, forget(0)}, "b@p1*"},
		"forgotten without its topic":   {[]op{leave, deleteTopic("t"), b, forget(0)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.IdentityFormat), createChannel("t", "c"), a, request,
				stepOn("a", registry.RepairPause, ""))
			for _, o := range tt.ops {
				w.do(o)
			}
			expect(t, "pauses", w.pauses(), tt.want)
		})
	}
}

func TestRiseOfTheFormatSeparatesAPauseFromAnotherHost(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.RepairFormat), createChannel("t", "c"), onHost("p1", "a", 10),
		registerAndRepair(nodeA, 1, "p1", "t"), advance(registry.RepairPause), onHost("p1", "b", 20))
	expect(t, "pauses in format 7", w.pauses(), "b@p1*")
	w.must(raiseTo(store.IdentityFormat))
	expect(t, "pauses in format 8", w.pauses(), "a@p1")
}

func TestReplacementClosesTheSessionsOfAnotherHostOnce(t *testing.T) {
	first, second := info("p1"), info("p1")
	second.Hostname = "replacement"
	w := newWorld(t)
	isHeld := func(v *store.View) bool { return v.Holds(nodeB, id("p1"), "t", "") }
	w.must(raiseTo(store.IdentityFormat), openProcess(nodeB, 1, first, 10), register(nodeB, 1, "p1", "t", ""),
		openProcess(nodeA, 1, second, 20))
	expect(t, "held after the replacement", query(w, isHeld), false)

	// The first host was only unreachable. If the second one closed its session again, they would never stop.
	w.must(openProcess(nodeB, 2, first, 10), register(nodeB, 2, "p1", "t", ""), openProcess(nodeA, 2, second, 20))
	expect(t, "held after its return", query(w, isHeld), true)
}

func TestResumedTopicWantsWhatItWantedBefore(t *testing.T) {
	var (
		add         = func(host, channel string) op { return received(0, register(nodeA, 1, host, "t", channel)) }
		bare, other = add("p1", ""), add("p2", "c")
		leave, back = closing(nodeA, 1, "p1"), onHost("p1", "a", 10)
		deleteOwn   = unregister(nodeA, 1, "p1", "t", "own")
		resume      = stepOn("a", registry.RepairResume, "")
		restarted   = onHost("p1", "a", 20)
	)
	// The leader has decided on this step three entries before the previous one.
	lateResume := func(c *store.Change) registry.Result {
		index, _ := c.Applied()
		return c.AdvanceRepair(registry.AdvanceRepair{
			Topic: "t", Producer: id("p1"), Hostname: "a", Index: index - 4, Step: registry.RepairResume,
		})
	}
	for name, tt := range map[string]struct {
		ops  []op
		want string
	}{
		"created before the absence": {[]op{bare, other, leave, back, bare, resume}, ""},
		"created during it":          {[]op{bare, leave, other, back, bare, resume}, ""},
		"two absences":               {[]op{bare, other, leave, back, bare, leave, back, bare, resume}, ""},
		"not resumed":                {[]op{bare, other, leave, back, bare}, "c"},
		"older than the topic":       {[]op{other, bare, add("p2", "d"), leave, back, bare, resume}, "c"},
		"imported during it":         {[]op{bare, leave, createChannel("t", "c"), back, bare, resume}, "c"},
		"own channel was deleted": {
			[]op{other, add("p1", "own"), deleteOwn, confirmOptOuts, leave, back, bare, resume}, "",
		},
		"it had a channel": {[]op{add("p1", "c"), leave, back, bare, resume}, "c"},
		"topic was created again": {
			[]op{bare, other, leave, back, bare, unregister(nodeA, 1, "p1", "t", ""), bare, resume}, "c",
		},
		"forgotten": {[]op{bare, other, leave, forget(0), back, bare, resume}, "c"},
		"restarted, then reconnected": {
			[]op{bare, other, leave, restarted, bare, leave, restarted, bare, resume}, "c",
		},
		"restarted before the step": {[]op{bare, other, leave, back, bare, leave, restarted, bare, lateResume}, "c"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.IdentityFormat), back, open(nodeA, 1, "p2"))
			for _, o := range tt.ops {
				w.do(o)
			}
			expect(t, "missing", w.missing(), tt.want)
		})
	}
}

func TestForgettingDepartedNSQDsLeavesNoRowOfThem(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.IdentityFormat), open(nodeA, 1, "stays"), register(nodeA, 1, "stays", "t", "c"),
		register(nodeA, 1, "stays", "u", ""))
	for i := range 3 {
		host := fmt.Sprint("gone", i)
		w.must(open(nodeA, 1, host), register(nodeA, 1, host, "u", ""))
		switch i {
		case 0:
			w.must(register(nodeA, 1, host, "t", "c"), unregister(nodeA, 1, host, "t", "c"), confirmOptOuts)
		case 1:
			w.must(registerAndRepair(nodeA, 1, host, "t"), advance(registry.RepairPause))
		}
		w.must(closing(nodeA, 1, host))
	}
	leftovers := query(w, (*store.View).Leftovers)
	var got []string
	for _, l := range leftovers {
		got = append(got, fmt.Sprint(l.Topic, " ", short(l.NSQD), " ", l.Pause, " ", l.OptOuts))
		w.must(func(c *store.Change) registry.Result {
			index, _ := c.Applied()
			return c.Forget(registry.Forget{Topic: l.Topic, Producer: l.NSQD, ListedAt: index})
		})
	}
	expect(t, "leftovers", got, []string{
		"t gone0 false 1", "t gone1 true 0", "u gone0 false 0", "u gone1 false 0", "u gone2 false 0",
	})
	for _, row := range rows(t, w.state) {
		if strings.Contains(row, "\\x00gone") {
			t.Errorf("a row remains: %s", row)
		}
	}
}

// A pause can be stuck for days before its nsqd leaves, so its age says nothing about the departure.
func TestLeftoverIsAsOldAsTheDeparture(t *testing.T) {
	for name, tt := range map[string]struct {
		format int
		ops    []op
		want   int64
	}{
		"left":               {store.IdentityFormat, []op{closing(nodeA, 1, "p1")}, 9000},
		"displaced":          {store.IdentityFormat, []op{onHost("p1", "b", 0)}, 9000},
		"left before format": {store.RepairFormat, []op{closing(nodeA, 1, "p1"), raiseTo(store.IdentityFormat)}, 0},
	} {
		w := newWorld(t)
		w.at = 1000
		w.must(raiseTo(tt.format), createChannel("t", "c"), onHost("p1", "a", 10),
			registerAndRepair(nodeA, 1, "p1", "t"), advance(registry.RepairPause))
		w.at = 9000
		w.must(tt.ops...)
		expect(t, name, query(w, (*store.View).Leftovers),
			[]registry.Leftover{{Topic: "t", NSQD: id("p1"), Gap: true, Pause: true, LeftAt: tt.want}})
	}
}

// If prune forgot which channels were deleted on a running nsqd, a repair would create them again.
func TestOnlyADepartedNSQDHasLeftovers(t *testing.T) {
	w := newWorld(t)
	w.at = 1000
	w.must(raiseTo(store.IdentityFormat), onHost("p1", "a", 10), register(nodeA, 1, "p1", "t", "kept"))
	for _, channel := range []string{"c", "d"} {
		w.must(register(nodeA, 1, "p1", "t", channel), unregister(nodeA, 1, "p1", "t", channel), confirmOptOuts)
	}
	w.must(createChannel("u", "c"), registerAndRepair(nodeA, 1, "p1", "u"), advance(registry.RepairFill))
	wantNoLeftovers := func(when string) {
		t.Helper()
		expect(t, "leftovers "+when, query(w, (*store.View).Leftovers), []registry.Leftover{})
		expect(t, "forgetting "+when, w.do(forget(0)), registry.ResultUnchanged)
	}
	wantNoLeftovers("while it is connected")

	want := []registry.Leftover{
		{Topic: "t", NSQD: id("p1"), OptOuts: 2, LeftAt: 1000}, {Topic: "u", NSQD: id("p1"), Gap: true, LeftAt: 1000},
	}
	w.must(closing(nodeA, 1, "p1"))
	expect(t, "leftovers after it has left", query(w, (*store.View).Leftovers), want)
	w.must(onHost("p1", "a", 10))
	wantNoLeftovers("after its return")

	w.must(closing(nodeA, 1, "p1"), forget(0))
	expect(t, "leftovers after topic t was forgotten", query(w, (*store.View).Leftovers), want[1:])
}

// The leader compares that process with the running one, to tell a reconnect from a restart.
func TestTaskNamesTheProcessThatLeftWithoutAChannel(t *testing.T) {
	var (
		bare, leave   = received(0, register(nodeA, 1, "p1", "t", "")), closing(nodeA, 1, "p1")
		own           = received(0, register(nodeA, 1, "p1", "t", "own"))
		first, second = onHost("p1", "a", 10), onHost("p1", "a", 20)
	)
	for name, tt := range map[string]struct {
		ops  []op
		want store.EarlierProcess
	}{
		"it has not left":  {ops: []op{bare}},
		"it had a channel": {ops: []op{own, leave, second, bare}},
		"it had none":      {[]op{bare, leave, second, bare}, store.EarlierProcess{Hostname: "a", StartTime: 10}},
		"it has left twice": {
			[]op{bare, leave, second, bare, leave, second, bare}, store.EarlierProcess{Hostname: "a", StartTime: 20},
		},
	} {
		w := newWorld(t)
		w.must(raiseTo(store.IdentityFormat), createChannel("t", "c"), first)
		w.must(tt.ops...)
		task := query(w, (*store.View).RepairTasks)[0]
		expect(t, name, task.Earlier, tt.want)
		expect(t, name+": may resume", task.MayResume, tt.want != store.EarlierProcess{})
	}
}

// Otherwise a peer would request no repair if the nsqd returned without its data, and lookups would return it at once.
func TestTopicWhoseRepairHasBegunDoesNotCountAsBare(t *testing.T) {
	for _, step := range []registry.RepairStep{registry.RepairPause, registry.RepairFill} {
		w := newWorld(t)
		isBare := func(v *store.View) bool { return v.BareSince("t", info("p1")) > 0 }
		w.must(raiseTo(store.IdentityFormat), createChannel("t", "c"), onHost("p1", "a", 10),
			registerAndRepair(nodeA, 1, "p1", "t"))
		expect(t, "before the repair", query(w, isBare), true)
		w.must(advance(step), closing(nodeA, 1, "p1"))
		expect(t, "after a crash during the repair", query(w, isBare), false)
	}
}

// Otherwise the nsqd's connection to a further peer would request the default repair of a topic that is not new.
func TestTopicWhoseLastChannelWasDeletedCountsAsBare(t *testing.T) {
	w := newWorld(t)
	isBare := func(v *store.View) bool { return v.BareSince("t", info("p1")) > 0 }
	w.must(raiseTo(store.IdentityFormat), onHost("p1", "a", 10), received(0, register(nodeA, 1, "p1", "t", "own")))
	expect(t, "with its channel", query(w, isBare), false)
	w.must(unregister(nodeA, 1, "p1", "t", "own"))
	expect(t, "after the deletion", query(w, isBare), true)
}

func TestBareTopicFollowsAnNSQDToANewAddress(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.IdentityFormat), createChannel("t", "c"), onHost("p1", "a", 10),
		registerAndRepair(nodeA, 1, "p1", "t"), closing(nodeA, 1, "p1"))
	for nsqd, want := range map[registry.ProducerInfo]bool{
		{BroadcastAddress: "p2", Hostname: "a", TCPPort: 4150}: true,
		{BroadcastAddress: "p2", Hostname: "b", TCPPort: 4150}: false,
		{BroadcastAddress: "p2", Hostname: "a", TCPPort: 150}:  false,
	} {
		isBare := query(w, func(v *store.View) bool { return v.BareSince("t", nsqd) > 0 })
		expect(t, fmt.Sprint(nsqd), isBare, want)
	}
}
