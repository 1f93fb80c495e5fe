package session

import (
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
)

func TestRecentCommandResolvesADoubtOnceTheSocketConfirmsIt(t *testing.T) {
	each(t, map[string]outcome[bool]{
		"nothing happens":    {asIs, true},
		"FIN":                {func(r *rig) { r.watch(tcp.State{Closed: true}) }, false},
		"eviction":           {func(r *rig) { r.c.phase = evicted }, false},
		"a long queue":       {func(r *rig) { r.m.queued = 99_999 }, true},
		"a full queue":       {func(r *rig) { r.m.queued = 100_000 }, false},
		"a later doubt":      {func(r *rig) { r.c.doubtedAt = time.Now().Add(1) }, false},
		"the doubt is ended": {func(r *rig) { r.c.doubtedAt = time.Time{} }, false},
	}, func(r *rig, _ string, tt outcome[bool]) {
		r.declare(r.c, "t")
		r.watch(tcp.State{})
		time.Sleep(time.Second - 1)
		r.locked(func() { r.s.doubtLocked(time.Now()) })
		r.locked(func() { tt.change(r) })
		r.sleep(rto)
		r.want("restored", r.queued() == "t restored", tt.want)
	})
}

func TestWhichDoubtIsPutToTheSocket(t *testing.T) {
	each(t, map[string]outcome[int]{
		"doubt":       {asIs, 1},
		"second time": {func(r *rig) { r.c.resolveDoubtLocked() }, 1},
		"no doubt":    {func(r *rig) { r.c.doubtedAt = time.Time{} }, 0},
		"evicted":     {func(r *rig) { r.c.phase = evicted }, 0},
	}, func(r *rig, _ string, tt outcome[int]) {
		reads := make(chan bool, 10)
		r.c.WatchSocket(func() tcp.State { reads <- true; return tcp.State{RTO: rto} })
		r.c.doubtedAt = time.Now()
		r.locked(func() { tt.change(r); r.c.resolveDoubtLocked() })
		r.want("reads of the socket", len(reads), tt.want)
	})
}

func TestRestoreNeedsASignOfLifeIfTheNSQDHasAnotherConnection(t *testing.T) {
	each(t, map[string]outcome[bool]{
		"only connection":     {func(r *rig) { r.c.ownsAddress = true }, true},
		"another peer":        {func(r *rig) { r.s.row.elsewhere = true }, false},
		"another peer, alive": {func(r *rig) { r.s.row.elsewhere, r.c.aliveAt = true, time.Now() }, true},
		"a newer connection":  {func(r *rig) { r.connect(theNSQD).ownsAddress = true }, false},
		"a stranger":          {func(r *rig) { r.connect(theNSQD) }, true},
		"a long queue":        {func(r *rig) { r.m.queued = 99_999 }, true},
		"a full queue":        {func(r *rig) { r.m.queued = 100_000 }, false},
	}, func(r *rig, _ string, tt outcome[bool]) {
		tt.change(r)
		r.c.doubtedAt = time.Now()
		r.want("may restore", r.s.mayRestoreLocked(r.c), tt.want)
	})
}

func TestRestoreRepeatsOnlyTheRegistersThatWereNeverCommitted(t *testing.T) {
	withRig(t, func(r *rig) {
		r.declare(r.c, "t/committed", "t/deferred", "t/inFlight", "t/queued", "t/replayed")
		r.deferName("t/deferred full @3")
		r.s.inFlight.changes = map[registry.Name]change{nameOf("t/inFlight"): {after: 4}}
		r.queue("t/queued", change{after: 5})
		r.queue("t/replayed", change{kind: restored, after: 6})
		r.queue("undeclared", change{after: 7})
		r.s.saveUncommittedLocked(r.c)
		r.want("saved", len(r.c.uncommitted), 3)

		r.s.next, r.s.inFlight.changes = nil, nil
		clear(r.s.deferred)
		r.s.saveUncommittedLocked(r.c) // A second replacement loses nothing.
		r.queue("t", change{after: 8})
		r.s.restoreLocked(r.c)
		r.want("queued", r.queued(),
			"t @8, t/committed restored, t/deferred @3, t/inFlight @4, t/queued @5, t/replayed restored")
	})
}

// The newer connection is verified at its source address, and both have seen the start time 1000.
func TestWhatBecomesOfAnOlderConnection(t *testing.T) {
	announced := func(older, newer int64) func(*rig) {
		return func(r *rig) {
			c := r.s.newestLocked()
			r.c.seenStartTime, c.seenStartTime, c.ownsAddress = older, newer, false
		}
	}
	each(t, map[string]outcome[string]{
		"same process":    {asIs, "standby"},
		"earlier process": {func(r *rig) { r.c.seenStartTime = 999 }, "replaced"},
		"unverified":      {func(r *rig) { r.c.seenStartTime = 0 }, "replaced"},
		"no start times": {
			func(r *rig) { r.c.seenStartTime, r.s.newestLocked().seenStartTime = 0, 0 }, "replaced",
		},
		"evicted":               {func(r *rig) { r.c.phase = evicted }, "closed"},
		"waits for a response":  {func(r *rig) { r.c.awaited = &batch{} }, "stays"},
		"has a later command":   {func(r *rig) { r.c.lastCommand = time.Now().Add(1) }, "stays"},
		"another hostname":      {func(r *rig) { r.c.info.Hostname = "other" }, "stays"},
		"another HTTP port":     {func(r *rig) { r.c.info.HTTPPort = 1 }, "stays"},
		"announced only":        {announced(1000, 1000), "stays"},
		"announced, restart":    {announced(999, 1000), "replaced"},
		"announced, unverified": {announced(0, 1000), "stays"},
		"no evidence is needed": {func(r *rig) { announced(0, 0)(r); r.m.cfg.WaitForCommit = WaitNever }, "replaced"},
	}, func(r *rig, _ string, tt outcome[string]) {
		newer := r.connect(theNSQD)
		r.c.seenStartTime, newer.seenStartTime, newer.ownsAddress = 1000, 1000, true
		tt.change(r)
		r.s.replaceOlderLocked(newer)
		got := map[phase]string{established: "stays", replaced: "replaced", closed: "closed"}[r.c.phase]
		if slices.Contains(r.s.standby, r.c) {
			got = "standby"
		}
		r.want("older connection", got, tt.want)
	})
}

func TestStandbyEndsOnlyForTheConnectionThatClosesOrReturns(t *testing.T) {
	withRig(t, func(r *rig) {
		closing, returning, staying := r.connect(theNSQD), r.connect(theNSQD), r.connect(theNSQD)
		for _, c := range []*Connection{closing, returning, staying} {
			r.standby(c)
		}
		closing.Close()
		returning.rejoinLocked(time.Time{})
		if !slices.Equal(r.s.standby, []*Connection{staying}) || r.s.presence != active {
			r.Errorf("%d connections stand by, and the presence is %v", len(r.s.standby), r.s.presence)
		}
	})
}

func TestResumedConnectionStaysWhileItsProcessRuns(t *testing.T) {
	type result struct {
		phase    phase
		departed int
	}
	stays, goes := result{established, 0}, result{replaced, 1}
	each(t, map[string]outcome[result]{
		"same process":    {asIs, stays},
		"restarted":       {func(r *rig) { r.startTime++ }, goes},
		"no response":     {func(r *rig) { r.verifyErr = ErrStopped }, goes},
		"a command since": {func(r *rig) { r.startTime++; r.c.lastCommand = time.Now().Add(1) }, stays},
		"evicted since":   {func(r *rig) { r.startTime++; r.c.phase = evicted }, result{evicted, 0}},
		"reconnected":     {func(r *rig) { r.startTime++; r.connect(theNSQD) }, result{replaced, 0}},
	}, func(r *rig, _ string, tt outcome[result]) {
		tt.change(r)
		r.m.cfg.Verifier = r
		r.c.verifyStandby(time.Now())
		r.want("result", result{r.c.phase, len(r.m.departed)}, tt.want)
	})
}

func TestVerificationBacksOff(t *testing.T) {
	withRig(t, func(r *rig) {
		r.m.cfg.Verifier, r.verifyErr = r, ErrStopped
		r.c.verify(ownID)
		for _, want := range []time.Duration{250, 500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000} {
			r.want("backoff", time.Until(r.c.retryAt), want*ms)
			for _, pause := range []time.Duration{want*ms - 1, 1} {
				time.Sleep(pause)
				r.locked(func() { r.c.retryVerificationLocked(time.Now()) })
			}
		}
		r.want("retries in flight", r.m.retryProbes, 0)
	})
}

func TestWhenAVerificationIsRetried(t *testing.T) {
	each(t, map[string]outcome[bool]{
		"due":           {asIs, true},
		"has succeeded": {func(r *rig) { r.c.retryAt = time.Time{} }, false},
		"evicted":       {func(r *rig) { r.c.phase = evicted }, false},
		"the last slot": {func(r *rig) { r.m.retryProbes = 127 }, true},
		"no slot":       {func(r *rig) { r.m.retryProbes = 128 }, false},
	}, func(r *rig, _ string, tt outcome[bool]) {
		r.m.cfg.Verifier, r.c.retryAt = r, time.Now()
		tt.change(r)
		r.locked(func() { r.c.retryVerificationLocked(time.Now()) })
		r.want("attempted", r.c.attempted, tt.want)
	})
}

// An older connection has seen the start time 1000.
func TestVerifiedConnectionReplacesItsOwnProcessOnlyOnceItIsEstablished(t *testing.T) {
	type verified struct {
		phase     phase
		startTime int64
	}
	each(t, map[verified]phase{
		{registering, 1000}: established, {established, 1000}: replaced, {registering, 1001}: replaced,
		{evicted, 1001}: established,
	}, func(r *rig, in verified, want phase) {
		newer := r.connect(theNSQD)
		r.m.cfg.Verifier, r.c.seenStartTime, newer.phase, r.startTime = r, 1000, in.phase, in.startTime
		newer.verify(registry.SessionID{Seq: 99})
		r.want("older connection", r.c.phase, want)
		r.want("presence", r.s.presence, active)
	})
}

func TestSourceAddressLetsOnlyAnEstablishedConnectionReplaceOthers(t *testing.T) {
	type source struct {
		phase phase
		err   error
	}
	each(t, map[source]phase{
		{established, nil}: replaced, {registering, nil}: established, {established, ErrStopped}: established,
	}, func(r *rig, in source, want phase) {
		newer := r.connect(theNSQD)
		r.m.cfg.Verifier, r.verifyErr, newer.phase = r, in.err, in.phase
		newer.verifySource()
		r.want("older connection", r.c.phase, want)
	})
}

func TestOnlyALateStartTimeReopensTheSession(t *testing.T) {
	type verified struct {
		startTime int64
		proposed  bool
	}
	each(t, map[verified]presence{{1000, true}: opening, {1000, false}: active, {0, true}: active},
		func(r *rig, in verified, want presence) {
			if r.m.cfg.Verifier, r.startTime = r, in.startTime; in.proposed {
				r.s.proposedID = ownID
			}
			r.c.verify(ownID)
			r.want("presence", r.s.presence, want)
		})
}

func TestProcessThatCouldNotBeProbedCountsAsARival(t *testing.T) {
	withRig(t, func(r *rig) {
		r.c.seenStartTime = 1000
		later := r.connect(theNSQD)
		for range maxProbes {
			r.m.probes <- struct{}{}
		}
		if got := later.findRivals(2000, false, 0); len(got) != 1 || got[0] != 1000 {
			r.Errorf("without a slot, the rivals are %v", got)
		}
	})
}
