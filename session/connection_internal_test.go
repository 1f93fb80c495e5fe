package session

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func (r *rig) register(name string) error {
	return r.c.Register(nameOf(name).Topic, nameOf(name).Channel)
}

func (r *rig) unregister(name string) error {
	return r.c.Unregister(nameOf(name).Topic, nameOf(name).Channel)
}

func TestDeclaredIsASetOfNames(t *testing.T) {
	random, all := rand.New(rand.NewPCG(1, 2)), []string{"t", "t/a", "t/b", "t/c", "u", "u/a"}
	var d, onlyTB declared
	onlyTB.add(nameOf("t/b"))
	model := map[registry.Name]bool{}
	for step := range 300 {
		name, before := nameOf(all[random.IntN(len(all))]), len(model)
		if missing := d.missing(name); random.IntN(3) > 0 {
			d.add(name)
			if model[name], model[registry.Name{Topic: name.Topic}] = true, true; missing != len(model)-before {
				t.Fatalf("step %d: %d names of %v were missing, want %d", step, missing, name, len(model)-before)
			}
		} else {
			maps.DeleteFunc(model, func(n registry.Name, _ bool) bool {
				return n == name || name == registry.Name{Topic: n.Topic}
			})
			if gone := d.remove(name); len(gone) != max(1, before-len(model)) {
				t.Fatalf("step %d: %v went with %v", step, gone, name)
			}
		}
		got, want := slices.SortedFunc(d.all, compareNames), slices.SortedFunc(maps.Keys(model), compareNames)
		if !slices.Equal(got, want) || d.names != len(want) || d.has(name) != model[name] ||
			d.includes(&onlyTB) != model[nameOf("t/b")] {
			t.Fatalf("step %d: got %+v, want %v", step, d, want)
		}
	}
}

func TestInitialRegistrationEndsWithAnotherCommandOrAPause(t *testing.T) {
	type command struct {
		before    phase
		pause     time.Duration
		registers bool
	}
	each(t, map[command]phase{
		{identified, 0, false}:           identified,
		{identified, 0, true}:            registering,
		{identified, 1500 * ms, false}:   established,
		{registering, 1500*ms - 1, true}: registering,
		{registering, 1500 * ms, true}:   established,
		{registering, 0, false}:          established,
		{established, 0, true}:           established,
		{evicted, 1500 * ms, false}:      evicted,
	}, func(r *rig, in command, want phase) {
		r.c.phase = in.before
		if time.Sleep(in.pause); in.registers {
			r.want("response", r.register("t"), ErrUnavailable)
		} else {
			r.c.Ping()
		}
		r.want("phase", r.c.phase, want)
	})
}

// The REGISTERs of t/c, t/d and e#/c are in flight. Another connection declares the topic shared.
func TestWhatAnUnregisterQueues(t *testing.T) {
	type result struct {
		queued    string
		withdrawn []string
	}
	each(t, map[[2]string]result{
		{"t/c"}:        {"t/c transient", nil},
		{"t"}:          {"t unregistered, t/c unregistered, t/d unregistered", []string{"t"}},
		{"e#"}:         {"e# unregistered, e#/c transient", []string{"e#ephemeral"}},
		{"t/c", "t/c"}: {"t/c transient", nil},
		{"t", "t/c"}:   {"t unregistered, t/c unregistered, t/d unregistered", []string{"t"}},
		{"unknown"}:    {"unknown unregistered", nil},
		{"tombstoned"}: {"tombstoned unregistered", []string{"tombstoned"}},
		{"shared"}:     {"", nil},
	}, func(r *rig, names [2]string, want result) {
		r.hold("tombstoned")
		r.apply(func(c *store.Change) { c.Tombstone("tombstoned", theNSQD.HTTPAddress()) })
		r.connect(theNSQD, "shared")
		for _, name := range []string{"t/c", "t/d", "e#/c", "shared"} {
			r.want("response to REGISTER", r.register(name), ErrUnavailable)
		}
		r.s.inFlight, r.s.next = r.s.next, nil
		for _, name := range slices.DeleteFunc(names[:], func(name string) bool { return name == "" }) {
			r.want("response to UNREGISTER", r.unregister(name), ErrUnavailable)
		}
		for name, ch := range r.s.next.changes {
			ch.after = 0
			r.s.next.changes[name] = ch
		}
		r.want("result", result{r.queued(), slices.Collect(maps.Keys(r.s.withdrawn))}, want)
	})
}

func TestOnlyAWaitingClientReopensALostSession(t *testing.T) {
	each(t, map[string]outcome[presence]{
		"open session":   {asIs, active},
		"waiting client": {func(r *rig) { r.s.presence = lost }, opening},
		"verified nsqd":  {func(r *rig) { r.s.presence = lost; r.c.trustLocked() }, lost},
	}, func(r *rig, _ string, tt outcome[presence]) {
		tt.change(r)
		if r.register("t") == nil {
			r.Error("OK without a commit")
		}
		r.want("presence", r.s.presence, tt.want)
	})
}

func TestWaitShrinksWithTheCrowdAndCountsOnlyAtFirst(t *testing.T) {
	type client struct {
		phase   phase
		waiters int
	}
	each(t, map[client][2]time.Duration{ // These are the wait, and how much of it is reported.
		{registering, 0}: {800 * ms, 800 * ms}, {registering, 125}: {600 * ms, 600 * ms}, {registering, 501}: {},
		{established, 0}: {800 * ms, 0},
	}, func(r *rig, in client, want [2]time.Duration) {
		start := time.Now()
		r.serving, r.c.phase, r.m.waiters = true, in.phase, in.waiters
		r.want("response", r.register("t"), ErrUnavailable)
		r.want("wait", [2]time.Duration{time.Since(start), r.c.waited}, want)
		r.want("waiters", r.m.waiters, in.waiters)
	})
}

func TestOnlyTheEndOfTheLastConnectionIsADeparture(t *testing.T) {
	each(t, map[string]outcome[int]{
		"last":        {asIs, 1},
		"one of two":  {func(r *rig) { r.connect(theNSQD) }, 0},
		"evicted":     {func(r *rig) { r.c.phase = evicted }, 0},
		"replaced":    {func(r *rig) { r.connect(theNSQD); r.c.leaveLocked(replaced) }, 0},
		"has standby": {func(r *rig) { r.standby(r.connect(theNSQD)) }, 0},
	}, func(r *rig, _ string, tt outcome[int]) {
		tt.change(r)
		r.c.Close()
		synctest.Wait()
		r.want("departed", len(r.m.departed), tt.want)
	})
}

func TestWhichRegisterMayPredateADeletion(t *testing.T) {
	each(t, map[tcp.State]bool{{}: false, {Closed: true}: true, {Unacknowledged: true}: true},
		func(r *rig, socket tcp.State, want bool) {
			r.c.WatchSocket(func() tcp.State { return socket })
			r.c.index = r.operate("-t") // The previous command arrived after the deletion.
			r.look(func(v *store.View) { r.want("suspect", r.c.mayPredateDeletion(v, nameOf("t")), want) })
		})
}

// The REGISTER of t arrived at index 5. Something happens while the peer waits for the socket to show life.
func TestConfirmationOfASuspectRegister(t *testing.T) {
	each(t, map[string]outcome[[2]string]{ // These are the queued changes after one and after two waits.
		"nothing":         {asIs, [2]string{"t @5", "t @5"}},
		"second REGISTER": {func(r *rig) { r.c.suspectLocked(nameOf("t"), 7) }, [2]string{"", "t @7"}},
		"UNREGISTER":      {func(r *rig) { delete(r.c.suspects, nameOf("t")) }, [2]string{}},
		"eviction":        {func(r *rig) { r.c.phase = evicted }, [2]string{}},
		"FIN":             {func(r *rig) { r.watch(tcp.State{Closed: true}) }, [2]string{}},
	}, func(r *rig, _ string, tt outcome[[2]string]) {
		r.watch(tcp.State{})
		r.locked(func() { r.c.suspectLocked(nameOf("t"), 5) })
		r.locked(func() { tt.change(r) })
		for i, want := range tt.want {
			r.sleep(rto)
			r.want(fmt.Sprint("wait ", i+1), r.queued(), want)
		}
		r.want("still confirming", r.c.suspects != nil, false)
	})
}

func TestEvictedClientDoesNotOverrideADeletion(t *testing.T) {
	each(t, map[phase]string{established: "t", evicted: ""}, func(r *rig, p phase, want string) {
		r.c.phase = p
		r.locked(func() { r.want("response", r.c.overrideDeletionLocked(nameOf("t")), ErrUnavailable) })
		r.want("queued", r.queued(), want)
	})
}

func TestWhenAnOutageEvictsAnNSQD(t *testing.T) {
	type outage struct {
		inactiveTimeout, lasted, connected time.Duration
		phase                              phase
	}
	const s = time.Second
	each(t, map[outage]bool{
		{time.Hour, 30 * s, 30 * s, established}:   true,
		{time.Hour, 30*s - 1, 30 * s, established}: false,
		{time.Hour, 30 * s, 30*s - 1, established}: false,
		{40 * s, 10 * s, 10 * s, registering}:      true,
		{40 * s, 10*s - 1, 10 * s, registering}:    false,
		{time.Hour, 30 * s, 30 * s, evicted}:       false,
	}, func(r *rig, in outage, want bool) {
		r.hold()
		r.m.cfg.InactiveTimeout, r.outage, r.c.phase = in.inactiveTimeout, in.lasted, in.phase
		time.Sleep(in.connected)
		r.want("evicted", r.c.Evict(), want)
	})
}

// The connection declares two names, and has dropped three. Four more are reserved for others.
func TestNSQDIsEvictedOnceAllItsNamesFit(t *testing.T) {
	each(t, map[string]outcome[int]{
		"they just fit":   {asIs, 9},
		"a byte is short": {func(r *rig) { r.m.cfg.FreeMemory.Add(-1) }, 4},
		"a change waits":  {func(r *rig) { r.queue("t", change{}) }, 4},
		"none is dropped": {func(r *rig) { r.c.dropped = 0 }, 4},
		"evicted already": {func(r *rig) { r.c.phase = evicted }, 4},
	}, func(r *rig, _ string, tt outcome[int]) {
		r.declare(r.c, "t/c")
		r.c.dropped, r.m.reserved = 3, 4
		r.m.cfg.FreeMemory.Store(9 * 512)
		tt.change(r)
		r.want("evicted", r.c.Evict(), tt.want > 4)
		r.want("reserved", r.m.reserved, tt.want)
		r.c.leaveLocked(closed)
		r.want("reserved for the others", r.m.reserved, 4)
	})
}

func TestWhichDroppedNamesAreStillCreated(t *testing.T) {
	each(t, map[string]outcome[bool]{
		"new":                 {asIs, true},
		"exists":              {func(r *rig) { r.operate("t") }, false},
		"exists, in outage":   {func(r *rig) { r.operate("t"); r.serving = false }, true},
		"just deleted":        {func(r *rig) { r.operate("-t") }, false},
		"room for one more":   {func(r *rig) { r.m.pending.size = 9_999 }, true},
		"too many are behind": {func(r *rig) { r.m.pending.size = 10_000 }, false},
	}, func(r *rig, _ string, tt outcome[bool]) {
		r.serving = true
		r.m.cfg.FreeMemory.Store(0)
		tt.change(r)
		r.want("response", r.register("t"), errNoMemory)
		_, pending := r.m.pending.uncommitted(nameOf("t"))
		r.want("pending", pending, tt.want)
	})
}

func TestEstimateOfDroppedNamesStaysPositiveAndBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		r.declare(r.c, "declared")
		r.limit(func(l *Limits) { l.Registrations = 3 })
		r.m.cfg.FreeMemory.Store(0)
		for _, want := range []int{1, 2, 3, 3} {
			r.want("response", r.register("t"), errNoMemory)
			r.want("after a REGISTER", r.c.dropped, want)
		}
		r.want("response", r.unregister("declared"), ErrUnavailable)
		for _, want := range []int{2, 1, 1} {
			r.want("response", r.unregister("t"), ErrLimit)
			r.want("after an UNREGISTER", r.c.dropped, want)
		}
	})
}

// Both times are counted from the UNREGISTER, which found a tombstone of index 5 or none. The REGISTER arrives at 9.
func TestWhichTombstonesARegisterSpends(t *testing.T) {
	type withdrawal struct {
		tombstonedAt        uint64
		checked, registered time.Duration
	}
	each(t, map[withdrawal]uint64{
		{0, 2*time.Second - 1, 2*time.Second - 1}: 9,
		{5, 0, 2*time.Second - 1}:                 9,
		{5, 0, 2 * time.Second}:                   5,
		{5, time.Minute, time.Minute}:             5,
		{5, time.Minute + 1, time.Minute + 1}:     0,
	}, func(r *rig, in withdrawal, want uint64) {
		r.s.withdrawn["t"] = withdrawnTopic{time.Now(), in.tombstonedAt}
		r.s.expireWithdrawnLocked(time.Now().Add(in.checked))
		time.Sleep(in.registered)
		r.queue("t", change{})
		r.s.markSpentTombstoneLocked("t", 9)
		r.want("spent up to", r.s.next.changes[nameOf("t")].spentUpTo, want)
	})
}

func TestWithdrawalWithoutATombstoneIsForgottenAfterTwoSeconds(t *testing.T) {
	each(t, map[time.Duration]int{2 * time.Second: 1, 2*time.Second + 1: 0}, func(r *rig, age time.Duration, want int) {
		r.s.withdrawn["t"] = withdrawnTopic{at: time.Now()}
		r.s.expireWithdrawnLocked(time.Now().Add(age))
		r.want("withdrawn topics", len(r.s.withdrawn), want)
	})
}
