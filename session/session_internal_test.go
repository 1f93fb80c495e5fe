package session

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// pausing is a peer whose checks take the given times. It records when each check began.
type pausing struct {
	*rig
	takes []time.Duration
	began chan time.Time
}

func (p *pausing) UnavailableFor() time.Duration {
	if p.began <- time.Now(); len(p.takes) > 0 {
		time.Sleep(p.takes[0])
		p.takes = p.takes[1:]
	}
	return 0
}

func TestPeerThatWasPausedSkipsOneCheck(t *testing.T) {
	type peer struct{ inactiveTimeout, firstTakes time.Duration }
	each(t, map[peer]string{
		{time.Hour, 0}:           "[1s 2s 3s]",
		{2 * time.Second, 0}:     "[100ms 200ms 300ms]",
		{time.Hour, 3000 * ms}:   "[1s 4s 5s]",
		{time.Hour, 3000*ms + 1}: "[1s 5.000000001s 6.000000001s]",
	}, func(r *rig, in peer, want string) {
		p := &pausing{rig: r, takes: []time.Duration{in.firstTakes}, began: make(chan time.Time, 10)}
		r.m.cfg.InactiveTimeout = in.inactiveTimeout
		r.m.cfg.Cluster = p
		start := time.Now()
		r.locked(func() { r.m.startLocked(r.m.checkPeriodically); signal(r.m.caughtUp) })
		r.want("checks", []time.Duration{(<-p.began).Sub(start), (<-p.began).Sub(start), (<-p.began).Sub(start)}, want)
	})
}

func TestDepartureIsRememberedForAMinuteOrTheOutage(t *testing.T) {
	type departure struct{ age, outage time.Duration }
	each(t, map[departure]int{
		{time.Minute, 0}: 1, {time.Minute + 1, 0}: 0, {time.Hour, time.Hour}: 1, {time.Hour + 1, time.Hour}: 0,
	}, func(r *rig, in departure, want int) {
		r.m.departed["gone"], r.outage = time.Now(), in.outage
		r.m.check(time.Now().Add(in.age))
		r.want("departures", len(r.m.departed), want)
	})
}

func TestOnlyAPeerWithSessionsCatchesUpAfterAnOutage(t *testing.T) {
	each(t, map[string]outcome[int]{
		"outage":     {asIs, 1},
		"serving":    {func(r *rig) { r.serving = true }, 0},
		"no session": {func(r *rig) { clear(r.m.sessions) }, 0},
	}, func(r *rig, _ string, tt outcome[int]) {
		tt.change(r)
		r.m.check(time.Now())
		r.want("signals", len(r.m.behind), tt.want)
	})
}

func TestEvictedConnectionEndsAfter35Seconds(t *testing.T) {
	each(t, map[time.Duration]phase{35*time.Second - 1: evicted, 35 * time.Second: closed},
		func(r *rig, age time.Duration, want phase) {
			r.connect(theNSQD) // This connection is established already, so it does not follow the eviction.
			r.c.phase = evicted
			r.s.checkLocked(time.Now().Add(age), 1)
			r.want("phase", r.c.phase, want)
		})
}

// The session was opened at index 5, and the registry lacks it at that index.
func TestOnlyACurrentRowShowsThatASessionIsLost(t *testing.T) {
	each(t, map[string]outcome[presence]{
		"active":       {asIs, lost},
		"suspended":    {func(r *rig) { r.s.presence = suspended }, lost},
		"opening":      {func(r *rig) { r.s.presence = opening }, opening},
		"older row":    {func(r *rig) { r.s.row.index = 4 }, active},
		"still open":   {func(r *rig) { r.s.row.id = ownID }, active},
		"disconnected": {func(r *rig) { r.c.Close() }, active},
		"client waits": {func(r *rig) { r.c.awaited = &batch{} }, opening},
	}, func(r *rig, _ string, tt outcome[presence]) {
		r.s.openedAt, r.s.row = 5, producerRow{index: 5, elsewhere: true}
		tt.change(r)
		r.locked(func() { r.s.reconcileLocked(time.Now()) })
		r.want("presence", r.s.presence, tt.want)
	})
}

func TestWhenACheckSweeps(t *testing.T) {
	each(t, map[string]outcome[bool]{
		"needed":        {asIs, true},
		"not needed":    {func(r *rig) { r.s.needsSweep = false }, false},
		"lost":          {func(r *rig) { r.s.presence = lost }, false},
		"registering":   {func(r *rig) { r.connect(theNSQD).phase = registering }, false},
		"dropped names": {func(r *rig) { r.c.dropped = 1 }, false},
	}, func(r *rig, _ string, tt outcome[bool]) {
		r.s.needsSweep, r.s.openedAt = true, 5
		tt.change(r)
		r.s.checkLocked(time.Now(), 1)
		r.want("sweeps", r.s.next != nil && r.s.next.sweep, tt.want)
	})
}

func TestRowOfAnNSQDWithTwoPeers(t *testing.T) {
	withRig(t, func(r *rig) {
		index := r.apply(func(c *store.Change) { c.OpenSession(otherID, theNSQD) })
		r.look(func(v *store.View) {
			for _, id := range []registry.SessionID{ownID, otherID} {
				want := producerRow{index: index, info: theNSQD, id: id, first: id == ownID, elsewhere: true}
				r.want("row", readProducerRow(v, id.Node, theNSQD.ID()), want)
			}
		})
	})
}

// The registry has the data of another connection, and this peer's connection sends a command after that.
func TestWhichConnectionsShareAnAddress(t *testing.T) {
	type latest struct {
		hostname, remote, version string
		here, first, outdated     bool // here is set if that connection is to this peer.
	}
	type result struct {
		shared   string
		presence presence
	}
	const twoHosts = "g (10.0.0.2), h (10.0.0.1)"
	each(t, map[latest]result{
		{hostname: "h", remote: "10.0.0.1:2", here: true}:              {"", active},
		{hostname: "h", remote: "10.0.0.2:2"}:                          {"", active},
		{hostname: "h", remote: "10.0.0.2:2", here: true}:              {"h (10.0.0.1), h (10.0.0.2)", active},
		{hostname: "h", remote: "10.0.0.1:2", version: "2"}:            {"h (10.0.0.1:1), h (10.0.0.1:2)", active},
		{hostname: "g", remote: "10.0.0.2"}:                            {twoHosts, active},
		{hostname: "g", remote: "10.0.0.2:2", first: true}:             {twoHosts, opening},
		{hostname: "g", remote: "10.0.0.2:2", first: true, here: true}: {twoHosts, active},
		{hostname: "g", remote: "10.0.0.2:2", outdated: true}:          {"", active},
	}, func(r *rig, in latest, want result) {
		info := theNSQD
		if info.Hostname, info.RemoteAddress, info.Version = in.hostname, in.remote, in.version; in.here {
			r.connect(info)
		}
		if r.s.row = (producerRow{info: info, id: ownID, first: in.first}); in.outdated {
			r.s.openedAt = 5
		}
		for range 3 {
			r.locked(func() { r.s.checkLocked(time.Now(), 1) })
			r.sleep(time.Second)
			r.c.Ping()
		}
		got := result{presence: r.s.presence}
		for _, shared := range r.m.SharedAddresses() {
			got.shared = shared.First + ", " + shared.Second
		}
		r.want("result", got, want)
		r.want("warnings", r.warnings, min(len(want.shared), 1))
	})
}

func TestSharedAddressesAreSortedAndExpire(t *testing.T) {
	withRig(t, func(r *rig) {
		for i, host := range []string{"c", "a", "b"} {
			s := r.connect(nsqdAt(host)).s
			s.row.info = nsqdAt(host)
			s.sharing = sharing{api.SharedAddress{Producer: s.producer}, time.Now().Add(time.Duration(1 - i))}
			s.checkSharingLocked(time.Now().Add(45 * time.Second))
		}
		r.want("shared", r.m.SharedAddresses(), []api.SharedAddress{{Producer: "a:4150"}, {Producer: "c:4150"}})
	})
}

func TestStatsAddUpAllSessions(t *testing.T) {
	withRig(t, func(r *rig) {
		r.deferName("deleted refusedAsDeleted")
		time.Sleep(time.Second)
		for range 2 {
			r.c.dropped, r.connect(r.c.info).dropped = 10, 20
			r.deferName("full full")
			r.deferName("disk diskLow")
			time.Sleep(time.Second)
			r.queue("t", change{})
			r.queue("u", change{})
			r.s.inFlight, r.s.next = r.s.next, nil
			r.queue("v", change{})
			r.s.silent = true
			r.c = r.connect(nsqdAt(fmt.Sprint("n", len(r.m.sessions))))
			r.s = r.c.s
		}
		r.c.Close()
		want := Stats{Sessions: 2, Suspended: 2, DeclaredPending: 71, PendingFor: 2 * time.Second, Refused: 62}
		r.want("stats", r.m.Stats(), want)
	})
}

func TestEmptyBatchIsNotPending(t *testing.T) {
	withRig(t, func(r *rig) {
		r.s.scheduleLocked(lazily)
		time.Sleep(time.Second)
		r.want("stats", r.m.Stats(), Stats{Sessions: 1})
	})
}

func TestMostDeclared(t *testing.T) {
	withRig(t, func(r *rig) {
		r.declare(r.c, "t/a", "t/b")
		r.connect(nsqdAt("other"), "t")
		r.want("of a connection and an address", fmt.Sprint(r.m.MostDeclared()), "3 4")
	})
}

func TestOnlyAConnectedNSQDHasAPingAndAVerification(t *testing.T) {
	withRig(t, func(r *rig) {
		want := func(id registry.ProducerID, want string) {
			_, pinged := r.m.LastPing(id)
			known, err := r.m.Verification(id)
			r.want("ping and verification", fmt.Sprint(pinged, known, err), want)
		}
		want("unknown", "false false <nil>")
		want(theNSQD.ID(), "true false <nil>")
		r.c.attempted, r.c.verifyErr = true, ErrStopped
		want(theNSQD.ID(), "true true "+ErrStopped.Error())
		r.c.Close()
		want(theNSQD.ID(), "false false <nil>")
	})
}

func TestWaitingClientsBeginWithTheLongestWait(t *testing.T) {
	withRig(t, func(r *rig) {
		for host, waited := range map[string]time.Duration{"a": 200 * ms, "b": time.Second, "c": 200 * ms, "d": 0} {
			r.connect(nsqdAt(host)).waited = waited
		}
		r.connect(nsqdAt("brief")).waited = 200*ms - 1
		r.connect(nsqdAt("script"), "t/c").verifyErr = ErrStopped
		script := Unverified{Producer: "script:4150", Reason: ErrStopped.Error(), Names: 2}
		r.want("waiting", r.m.Waiting(), []Unverified{
			{Producer: "b:4150", Waited: time.Second},
			{Producer: "a:4150", Waited: 200 * ms},
			{Producer: "c:4150", Waited: 200 * ms},
			script,
		})
		r.want("unverified", r.m.Unverified(), []Unverified{script})
	})
}

// The outage has lasted a minute.
func TestWhatFallbackResponsesKnowOfAnNSQD(t *testing.T) {
	left := func(ago time.Duration) func(*rig) {
		return func(r *rig) { r.c.Close(); clear(r.m.sessions); time.Sleep(ago) }
	}
	each(t, map[string]outcome[string]{
		"connected":            {asIs, "complete"},
		"registering":          {func(r *rig) { r.c.phase = registering }, "incomplete"},
		"connected again":      {func(r *rig) { r.connect(theNSQD).phase = registering }, "complete"},
		"silent":               {func(r *rig) { r.s.silent = true }, "gone"},
		"closing":              {func(r *rig) { r.c.Close(); time.Sleep(time.Hour) }, "gone"},
		"closing, but evicted": {func(r *rig) { r.c.leaveLocked(closed) }, "unknown"},
		"left in the outage":   {left(time.Minute - 1), "gone"},
		"left before it":       {left(time.Minute), "unknown"},
	}, func(r *rig, _ string, tt outcome[string]) {
		r.declare(r.c, "t/c")
		r.outage = time.Minute
		tt.change(r)
		nsqd, known := r.m.Local().All()[theNSQD.ID()]
		got := map[[3]bool]string{
			{}: "unknown", {true}: "incomplete", {true, true}: "complete", {true, true, true}: "gone",
		}[[3]bool{known, nsqd.Complete, nsqd.Gone}]
		r.want("all nsqds", got, tt.want)

		one := r.m.Local().Topic("t", []registry.ProducerID{theNSQD.ID()})
		if len(one) != 1 || one[0].Complete != nsqd.Complete || one[0].Declared != (len(nsqd.Topics) > 0) ||
			!slices.Equal(one[0].Channels, nsqd.Topics["t"]) {
			r.Errorf("the topic has %+v, which contradicts %+v", one, nsqd)
		}
	})
}

func TestChannelWaitsUntilTheStateDecides(t *testing.T) {
	withRig(t, func(r *rig) {
		index := r.operate("t/deleted -t/deleted")
		for name, settledAt := range map[string]uint64{"t": 0, "t/applied": index, "t/c": index + 1, "t/deleted": 0} {
			r.m.pending.add(nameOf(name), pendingName{settledAt: settledAt})
		}
		r.want("waiting", r.m.Local().WaitingChannels("t"), []string{"c"})
	})
}
