package store_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/storetest"
)

func requireChannel(topic, channel string) op {
	return func(c *store.Change) registry.Result { return c.RequireChannel(topic, channel) }
}

func confirmOptOuts(c *store.Change) (result registry.Result) {
	for _, o := range c.UnconfirmedOptOuts() {
		result = c.ConfirmOptOut(o)
	}
	return result
}

// received makes o a command whose REGISTER has reached its peer lag entries before the previous one.
func received(lag uint64, o op) op {
	return func(c *store.Change) registry.Result {
		index, _ := c.Applied()
		c.ReceivedAfter = index - 1 - lag
		return o(c)
	}
}

// missing returns the channels of topic t that p1 lacks.
func (w *world) missing() (channels string) {
	w.view(func(v *store.View) error {
		channels = strings.Join(v.MissingChannels("t", id("p1")), " ")
		return v.Check()
	})
	return channels
}

func TestWhichChannelsAnNSQDLacks(t *testing.T) {
	var (
		add     = func(host, channel string) op { return received(0, register(nodeA, 1, host, "t", channel)) }
		remove  = func(host, channel string) op { return unregister(nodeA, 1, host, "t", channel) }
		bare    = add("p1", "")
		own     = add("p1", "own")
		has     = add("p1", "c")
		other   = add("p2", "c")
		drop    = remove("p1", "c")
		require = requireChannel("t", "c")
		imports = createChannel("t", "c")
		leave   = closing(nodeA, 1, "p1")
		back    = open(nodeA, 1, "p1")
		openB   = open(nodeB, 1, "p1")
		viaB    = register(nodeB, 1, "p1", "t", "c")
		confirm = op(confirmOptOuts)
		done    = advance(registry.RepairDone)
		pause   = advance(registry.RepairPause)
	)
	replaced := func(c *store.Change) registry.Result {
		nsqd := info("p1")
		nsqd.Hostname = "replacement"
		return c.OpenSession(sid(nodeA, 1), nsqd)
	}
	release := func(c *store.Change) registry.Result { return c.Release(sid(nodeA, 1), id("p1"), "t", "c") }
	doneBeforeImport := func(c *store.Change) registry.Result {
		return c.AdvanceRepair(registry.AdvanceRepair{
			Topic: "t", Producer: id("p1"), Index: c.Repairs()[0].Index, Step: registry.RepairDone,
		})
	}
	for name, tt := range map[string]struct {
		ops  []op
		want string
	}{
		"could have fetched it":      {[]op{other, bare}, "c"},
		"committed in another order": {[]op{bare, received(1, register(nodeA, 1, "p2", "t", "c"))}, "c"},
		"per-host channel":           {[]op{bare, other}, ""},
		"only an ephemeral channel":  {[]op{other, add("p1", "e#ephemeral")}, "c"},
		"has its own channel":        {[]op{other, bare, own}, ""},
		"own channel deleted":        {[]op{other, own, remove("p1", "own")}, ""},
		"own deleted in lookupd":     {[]op{other, own, deleteChannel("t", "own")}, ""},
		"imported later":             {[]op{bare, imports}, "c"},
		"imported beside its own":    {[]op{own, imports}, ""},
		"required earlier":           {[]op{require, own}, "c"},
		"required later":             {[]op{own, require}, "c"},
		"required once it existed":   {[]op{own, other, require}, "c"},
		"required and registered":    {[]op{own, require, has}, ""},
		"required, but ephemeral":    {[]op{bare, requireChannel("t", "e#ephemeral")}, ""},
		"does not have the topic":    {[]op{require}, ""},

		"deleted in lookupd":           {[]op{bare, require, deleteChannel("t", "c")}, ""},
		"required before its deletion": {[]op{own, require, deleteChannel("t", "c"), other}, ""},
		"deleted here":                 {[]op{require, other, has, drop, confirm, leave, back, bare}, ""},
		"deleted on another host":      {[]op{other, has, drop, confirm, leave, replaced, bare}, "c"},
		"only that one is deleted":     {[]op{has, drop, confirm, leave, createChannel("t", "d"), back, bare}, "d"},
		"deleted, one peer missed it":  {[]op{require, has, openB, viaB, drop, closing(nodeB, 1, "p1")}, ""},
		"deleted, a REGISTER is late": {
			[]op{require, openB, has, drop, confirm, received(2, viaB), closing(nodeB, 1, "p1")}, "",
		},
		"deleted, a REGISTER follows": {
			[]op{require, openB, has, drop, confirm, received(1, viaB), closing(nodeB, 1, "p1")}, "c",
		},
		"unconfirmed, a REGISTER is late": {
			[]op{require, openB, has, drop, received(1, viaB), closing(nodeB, 1, "p1")}, "c",
		},
		"deleted and required again":   {[]op{require, has, drop, confirm, require}, "c"},
		"deleted and registered again": {[]op{has, drop, confirm, has, leave, back, bare}, "c"},
		"deleted, fetched by another":  {[]op{require, has, drop, confirm, other}, ""},
		"deleted on its last nsqd":     {[]op{other, remove("p2", "c"), confirm, closing(nodeA, 1, "p2"), bare}, ""},
		"deleted there later":          {[]op{other, bare, remove("p2", "c"), confirm}, ""},
		"deletion there unconfirmed":   {[]op{other, bare, remove("p2", "c")}, "c"},
		"deleted on one of two":        {[]op{other, add("p3", "c"), remove("p2", "c"), bare}, "c"},
		"back on its last nsqd":        {[]op{other, remove("p2", "c"), confirm, other, bare}, "c"},

		"lost disk":                 {[]op{has, leave, back, bare}, "c"},
		"lost disk, same session":   {[]op{has, release}, "c"},
		"last nsqd crashed":         {[]op{other, closing(nodeA, 1, "p2"), bare}, "c"},
		"shutdown":                  {[]op{has, drop, leave, confirm, back, bare}, "c"},
		"shutdown, then a session":  {[]op{has, drop, open(nodeA, 2, "p1"), confirm}, "c"},
		"shutdown of the last nsqd": {[]op{other, remove("p2", "c"), bare, closing(nodeA, 1, "p2")}, "c"},
		"topic deleted on the nsqd": {[]op{has, drop, remove("p1", ""), confirm, bare}, "c"},

		"seen by the leader":       {[]op{own, require, done}, ""},
		"seen, then a new session": {[]op{own, require, done, open(nodeA, 2, "p1")}, "c"},
		"failed":                   {[]op{own, require, advance(registry.RepairFailed)}, "c"},
		"half repaired":            {[]op{other, bare, pause, own}, "c"},
		"half repaired, restarted": {[]op{other, bare, pause, own, leave, back, own}, "c"},
		"half filled, restarted":   {[]op{other, bare, advance(registry.RepairFill), own, leave, back, own}, "c"},
		"found bare by the leader": {[]op{other, own, requireChannel("t", "d"), pause}, "c d"},
		"paused after a deletion":  {[]op{other, own, remove("p1", "own"), requireChannel("t", "d"), pause}, "d"},
		"half repaired, failed":    {[]op{other, bare, pause, own, advance(registry.RepairFailed)}, "c"},
		"imported during a repair": {[]op{add("p2", "own"), bare, pause, imports, own, doneBeforeImport}, "c"},
		"deleted on another host and on another nsqd": {
			[]op{add("p2", "b"), remove("p2", "b"), confirm, other, has, drop, confirm, leave, replaced, bare}, "c",
		},
		"paused after a deletion that one peer missed": {
			[]op{add("p2", "own"), has, openB, viaB, drop, requireChannel("t", "d"), pause}, "d",
		},
		"half filled, crashed": {
			[]op{other, bare, advance(registry.RepairFill), own, advance(registry.RepairFailed), leave, back, own}, "c",
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.must(raiseTo(store.RepairFormat), back, open(nodeA, 1, "p2"), open(nodeA, 1, "p3"))
			for _, o := range tt.ops {
				w.do(o)
			}
			if got := w.missing(); got != tt.want {
				t.Errorf("the nsqd lacks %q, want %q", got, tt.want)
			}
		})
	}
}

func TestRepairsInTheNewFormatAndAcrossItsRise(t *testing.T) {
	var (
		raise          = raiseTo(store.RepairFormat)
		plain, request = register(nodeA, 1, "p1", "t", ""), registerAndRepair(nodeA, 1, "p1", "t")
		openB, fromB   = open(nodeB, 1, "p1"), registerAndRepair(nodeB, 1, "p1", "t")
		channel, leave = register(nodeA, 1, "p1", "t", "c"), closing(nodeA, 1, "p1")
		back, pause    = open(nodeA, 1, "p1"), advance(registry.RepairPause)
		remove         = unregister(nodeA, 1, "p1", "t", "c")
	)
	for name, tt := range map[string]struct {
		ops           []op
		want, missing string
	}{
		"without the flag":        {[]op{plain}, "listed gap", "c d"},
		"with the flag":           {[]op{request, openB, fromB}, "repair", "c d"},
		"only the second peer":    {[]op{plain, openB, fromB}, "listed exposed repair", "c d"},
		"channel cancels":         {[]op{request, channel}, "listed", ""},
		"overdue":                 {[]op{request, advance(registry.RepairList)}, "listed exposed repair", "c d"},
		"failed":                  {[]op{request, advance(registry.RepairFailed)}, "listed gap timeout", "c d"},
		"half done":               {[]op{request, pause, channel}, "listed exposed repair pausing", "d"},
		"done":                    {[]op{request, pause, channel, advance(registry.RepairDone)}, "listed repaired", ""},
		"away":                    {[]op{request, pause, leave}, "repair pausing away", ""},
		"back":                    {[]op{request, pause, leave, back, request}, "repair pausing", "c d"},
		"topic deleted":           {[]op{request, pause, deleteTopic("t")}, "repair pausing", ""},
		"created later":           {[]op{deleteTopic("t"), plain, requireChannel("t", "c")}, "listed gap", "c"},
		"another channel deleted": {[]op{channel, remove, confirmOptOuts, leave, back, plain}, "listed gap", "d"},
		"only channel deleted": {
			[]op{deleteChannel("t", "d"), channel, remove, confirmOptOuts, leave, back, request}, "listed", "",
		},
	} {
		for rise := range len(tt.ops) + 1 {
			t.Run(fmt.Sprint(name, "/rise at ", rise), func(t *testing.T) {
				w := newWorld(t)
				w.must(raiseTo(store.ConditionFormat), createChannel("t", "c"), createChannel("t", "d"), back)
				for _, o := range slices.Insert(slices.Clone(tt.ops), rise, raise) {
					w.do(o)
				}
				if got, missing := w.repairState(), w.missing(); got != tt.want || missing != tt.missing {
					t.Errorf("got %q without %q, want %q without %q", got, missing, tt.want, tt.missing)
				}
			})
		}
	}
}

func TestGapOutlastsARepairThatBeganBeforeItsChannel(t *testing.T) {
	w := newWorld(t)
	w.must(raiseTo(store.RepairFormat), open(nodeA, 1, "p1"), register(nodeA, 1, "p1", "t", "own"),
		requireChannel("t", "c"))
	done := registry.AdvanceRepair{Topic: "t", Producer: id("p1"), Index: w.index, Step: registry.RepairDone}
	w.must(requireChannel("t", "d"), register(nodeA, 1, "p1", "t", "c"),
		func(c *store.Change) registry.Result { return c.AdvanceRepair(done) })
	w.view(func(v *store.View) error {
		want := []registry.ChannelGap{{Topic: "t", NSQD: id("p1"), Channel: "d"}}
		if got := v.ChannelGaps(nil, 10); !slices.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		return nil
	})
}

// If the leader has created nothing, the topic is still bare, and consumers must not find the nsqd yet.
func TestOutdatedRepairListsTheNSQDOnlyIfItCreatedChannels(t *testing.T) {
	for step, want := range map[registry.RepairStep]string{
		registry.RepairDone: "listed gap repaired", registry.RepairUnneeded: "repair",
	} {
		w := newWorld(t)
		w.must(raiseTo(store.RepairFormat), createChannel("t", "c"), open(nodeA, 1, "p1"),
			registerAndRepair(nodeA, 1, "p1", "t"))
		end := registry.AdvanceRepair{Topic: "t", Producer: id("p1"), Index: w.index, Step: step}
		w.must(requireChannel("t", "d"), func(c *store.Change) registry.Result { return c.AdvanceRepair(end) })
		expect(t, fmt.Sprint("step ", step), w.repairState(), want)
	}
}

func TestWhichChannelsARepairShouldCreate(t *testing.T) {
	bare, own := register(nodeA, 1, "p1", "t", ""), register(nodeA, 1, "p1", "t", "own")
	required := register(nodeA, 1, "p1", "t", "required")
	for name, tt := range map[string]struct {
		ops     []op
		filling bool
		want    string
	}{
		"first channels":           {[]op{bare}, true, "[c required]"},
		"further channels":         {[]op{bare}, false, "[required]"},
		"no longer bare":           {[]op{own}, true, "[required]"},
		"just deleted on the nsqd": {[]op{required}, true, "[]"},
	} {
		w := newWorld(t)
		w.must(raiseTo(store.RepairFormat), createChannel("t", "c"), createChannel("t", "e#ephemeral"),
			requireChannel("t", "required"), open(nodeA, 1, "p1"))
		w.must(tt.ops...)
		expect(t, name, query(w, func(v *store.View) []string {
			return slices.DeleteFunc([]string{"c", "e#ephemeral", "required", "unknown"}, func(channel string) bool {
				return !v.ShouldCreate(id("p1"), store.Name{Topic: "t", Channel: channel}, tt.filling)
			})
		}), tt.want)
	}
}

// The gaps are only an index. After any commands, they must agree with a scan of the whole registry.
func TestGapsAgreeWithAScan(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 7))
			w, m, gaps := newWorld(t), newModel(), 0
			w.must(raiseTo(store.RepairFormat), createTopic("t"))
			for range 500 {
				w.do(func(c *store.Change) (result registry.Result) {
					for range 1 + random.IntN(3) {
						o, _ := randomOp(random, m, w.index)
						result = received(random.Uint64N(2), o)(c)
					}
					if channels := c.Channels("t"); random.IntN(8) == 0 && len(channels) > 0 {
						c.RequireChannel("t", channels[random.IntN(len(channels))])
					} else if random.IntN(8) == 0 {
						confirmOptOuts(c)
					}
					return result
				})
				w.view(func(v *store.View) error {
					gaps += len(v.RepairTasks())
					return compareGapsWithScan(v)
				})
			}
			if gaps == 0 {
				t.Error("no gap was opened")
			}
		})
	}
}

func compareGapsWithScan(v *store.View) error {
	for _, r := range storetest.Registrations(v) {
		if r.Channel != "" {
			continue
		}
		p := r.Producer.ID()
		want := slices.DeleteFunc(v.Channels(r.Topic), func(channel string) bool {
			return !v.ShouldCreate(p, registry.Name{Topic: r.Topic, Channel: channel}, true)
		})
		if got := v.MissingChannels(r.Topic, p); !slices.Equal(got, want) {
			return fmt.Errorf("%s lacks %v of %s, but its gap has %v", p, want, r.Topic, got)
		}
	}
	return v.Check()
}
