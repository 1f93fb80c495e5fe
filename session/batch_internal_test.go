package session

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/registry"
)

func TestPriorityOfAChange(t *testing.T) {
	type client struct {
		waits bool
		phase phase
		names int
		name  string
	}
	each(t, map[client]priority{
		{true, registering, 101, "t/c#"}: immediately,
		{false, established, 1, "t/c#"}:  lazily,
		{false, established, 1, "t#"}:    paced,
		{false, registering, 100, "t"}:   paced,
		{false, registering, 101, "t"}:   lazily,
		{false, established, 101, "t"}:   paced,
	}, func(r *rig, in client, want priority) {
		if r.c.phase, r.c.declared.names = in.phase, in.names; !in.waits {
			r.c.trustLocked()
		}
		r.want("priority", r.c.priorityLocked(nameOf(in.name)), want)
	})
}

func TestBatchesAreDueByTheirHighestPriority(t *testing.T) {
	withRig(t, func(r *rig) {
		for i, tt := range []struct {
			priorities []priority
			want       time.Duration
		}{
			{[]priority{lazily}, time.Second},
			{[]priority{lazily, afterVerification}, 20 * ms},
			{[]priority{immediately, paced}, 0},
			{[]priority{paced, paced, paced, paced, paced, lazily}, 2 * ms}, // The burst counts batches.
			{[]priority{paced}, 2 * ms},
			{[]priority{paced}, 2 * ms},
			{[]priority{paced}, 2 * ms},
			{[]priority{paced}, 100 * ms},
			{[]priority{afterVerification, paced}, 20 * ms},
		} {
			r.s.next = nil
			for _, p := range tt.priorities {
				r.s.scheduleLocked(p)
			}
			r.want(fmt.Sprint("batch ", i), time.Until(r.s.next.due), tt.want)
		}
	})
}

func TestWithdrawalRepeatsOnlyAnUncommittedRegisterOfADurableChannel(t *testing.T) {
	each(t, map[string]string{
		"t/c @5 charged":  "t/c @5 charged transient",
		"t/c @5 restored": "t/c unregistered",
		"t/c# @5":         "t/c# unregistered",
	}, func(r *rig, queued, want string) {
		n := stateOf(queued)
		r.queue(textOf(n.Name), n.change)
		r.want("queued", plannedName{Name: n.Name, change: r.s.withdrawalLocked(n.Name)}, want)
		r.s.inFlight, r.s.next = r.s.next, nil
		r.want("in flight", plannedName{Name: n.Name, change: r.s.withdrawalLocked(n.Name)}, want)
		r.want("another channel", r.s.withdrawalLocked(nameOf("t/d")), change{kind: unregistered})
	})
}

func TestChannelIsTransientUntilItsRegisterIsCommitted(t *testing.T) {
	name := nameOf("t/c")
	each(t, map[string]outcome[bool]{
		"queued":              {asIs, true},
		"in flight":           {func(r *rig) { r.s.inFlight, r.s.next = r.s.next, nil }, true},
		"no batch":            {func(r *rig) { r.s.inFlight, r.s.next = nil, nil }, false},
		"session is lost":     {func(r *rig) { r.s.presence = lost }, false},
		"committed":           {func(r *rig) { r.s.settleTransientLocked(name, 5) }, false},
		"an earlier REGISTER": {func(r *rig) { r.s.settleTransientLocked(name, 4) }, true},
	}, func(r *rig, _ string, tt outcome[bool]) {
		r.queue("t/c", change{kind: transient, after: 5})
		tt.change(r)
		r.want("transient", r.s.isTransientLocked(name), tt.want)
	})
}

func TestQueueHoldsTwiceTheLimits(t *testing.T) {
	each(t, map[Limits]int{{Registrations: 3, InAll: 100}: 6, {Registrations: 100, InAll: 4}: 8},
		func(r *rig, limits Limits, want int) {
			r.m.cfg.Limits = limits
			for i := 1; i <= want+1; i++ {
				r.queue(fmt.Sprint("t", i), change{})
				r.want(fmt.Sprint("full with ", i), r.s.isQueueFullLocked(), i > want)
			}
		})
}

func TestProposalStopsAtAClosedSessionUnlessItCloses(t *testing.T) {
	type proposal struct {
		presence presence
		result   registry.Result
	}
	each(t, map[proposal]int{
		{active, registry.ResultChanged}:        2,
		{active, registry.ResultSessionNotOpen}: 1,
		{absent, registry.ResultSessionNotOpen}: 2,
	}, func(r *rig, in proposal, parts int) {
		r.result = in.result
		commands := slices.Repeat([]registry.Command{registry.Release{}}, 2*cluster.MaxProposalCommands)
		results, err := r.s.propose(&plan{presence: in.presence, commands: commands})
		if err != nil || len(results) != parts*cluster.MaxProposalCommands {
			r.Errorf("got %d results and %v, want %d parts", len(results), err, parts)
		}
	})
}

func TestResultOfAnOutdatedPlanDoesNotChangeThePresence(t *testing.T) {
	each(t, map[string]outcome[presence]{
		"current":  {asIs, suspended},
		"reopened": {func(r *rig) { r.s.reopenLocked() }, opening},
		"lost":     {func(r *rig) { r.s.presence = lost }, lost},
	}, func(r *rig, _ string, tt outcome[presence]) {
		tt.change(r)
		r.s.record(&batch{}, &plan{id: ownID, presence: suspended}, nil)
		r.want("presence", r.s.presence, tt.want)
	})
}

func TestSessionIsForgottenOnlyWithoutConnectionsAndBatches(t *testing.T) {
	each(t, map[string]outcome[int]{
		"connected": {asIs, 1},
		"closing":   {func(r *rig) { r.c.Close() }, 1},
		"closed":    {func(r *rig) { r.c.Close(); r.s.next = nil }, 0},
	}, func(r *rig, _ string, tt outcome[int]) {
		tt.change(r)
		r.s.finish(&batch{done: make(chan struct{})})
		r.want("sessions", len(r.m.sessions), tt.want)
	})
}

func TestBarrierHasTimeToSucceed(t *testing.T) {
	withRig(t, func(r *rig) { r.want("success", r.m.barrier(), true) })
}
