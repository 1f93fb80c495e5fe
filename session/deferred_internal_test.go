package session

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func (r *rig) deferName(text string) {
	n := stateOf(text)
	r.s.deferred[n.Name] = deferral{change: n.change, reason: n.refusal, since: time.Now(), index: 7}
}

// Each case has the earlier deferral of a name, and the state of the name a second later.
func TestWhichRefusalsAreDeferred(t *testing.T) {
	each(t, map[[2]string]string{
		{"", "t defer full"}:                         "t full for 0s",
		{"", "t defer full unregistered"}:            "t full for 0s",
		{"", "t defer full restored"}:                "t full restored for 0s",
		{"t full", "t register"}:                     "",
		{"t full", "t noRoom"}:                       "",
		{"t full", "t defer full"}:                   "t full for 1s",
		{"t full", "t defer diskLow"}:                "t diskLow for 0s",
		{"t full", "t defer full @5"}:                "t @5 full for 0s",
		{"t full", "t restored"}:                     "t full for 1s",
		{"t full restored", "t register restored"}:   "",
		{"t full restored", "t defer full restored"}: "t full restored for 1s",
	}, func(r *rig, in [2]string, want string) {
		if in[0] != "" {
			r.deferName(in[0])
		}
		time.Sleep(time.Second)
		n, got := stateOf(in[1]), ""
		r.queue("t", n.change)
		r.s.deferRefusedLocked(r.s.next, []plannedName{stateOf("swept defer full"), n}, 9)
		for name, d := range r.s.deferred {
			deferred := plannedName{Name: name, change: d.change, refusal: d.reason}
			got += fmt.Sprint(deferred, " for ", time.Since(d.since))
		}
		r.want("deferred", got, want)
	})
}

func TestRefusalIsLoggedOnlyIfNoResponseTellsOfIt(t *testing.T) {
	type refusal struct {
		waits, deferred bool
		name            string
	}
	each(t, map[refusal]int{
		{name: "t defer full"}: 1, {waits: true, name: "t defer full"}: 0,
		{deferred: true, name: "t defer full"}: 0, {name: "t defer deleted refusedAsDeleted"}: 0,
	}, func(r *rig, in refusal, want int) {
		if !in.waits {
			r.c.trustLocked()
		}
		if in.deferred {
			r.deferName(in.name)
		}
		r.queue("t", change{})
		r.s.deferRefusedLocked(r.s.next, []plannedName{stateOf(in.name)}, 9)
		r.want("warnings", r.warnings, want)
	})
}

// The REGISTER arrived at index 5. At index 7 it was refused because of a deletion, and nsqd was alive 5 s later.
func TestWhenADeletedNameIsRetried(t *testing.T) {
	name := nameOf("t")
	each(t, map[string]outcome[string]{
		"nsqd keeps it":      {asIs, "t @7"},
		"too soon to tell":   {func(r *rig) { r.c.aliveAt = r.c.aliveAt.Add(-1) }, "t @5"},
		"not declared":       {func(r *rig) { r.c.declared.remove(name) }, "t @5"},
		"another reason":     {func(r *rig) { r.deferName("t full @5") }, "t @5"},
		"queued already":     {func(r *rig) { r.queue("t", change{after: 6}) }, "t @6"},
		"in flight":          {func(r *rig) { r.s.inFlight.changes = map[registry.Name]change{name: {}} }, ""},
		"being confirmed":    {func(r *rig) { r.c.suspects = map[registry.Name]uint64{name: 5} }, ""},
		"its client retries": {func(r *rig) { r.c.overriding = name }, ""},
	}, func(r *rig, _ string, tt outcome[string]) {
		r.declare(r.c, "t")
		r.deferName("t refusedAsDeleted @5")
		r.c.aliveAt = time.Now().Add(5 * time.Second)
		tt.change(r)
		r.s.retryDeferredLocked(1)
		r.want("queued", r.queued(), tt.want)
	})
}

func TestNamesInFlightDoNotKeepOthersFromARetry(t *testing.T) {
	withRig(t, func(r *rig) {
		for i := range 40 {
			if r.deferName(fmt.Sprint("t", i, " full")); i < 20 {
				r.queue(fmt.Sprint("t", i), change{})
			}
		}
		r.s.inFlight, r.s.next = r.s.next, nil
		r.s.retryDeferredLocked(40)
		r.want("queued and in flight", r.m.queued, 40)
	})
}

// One share of the thousand retries is left for a session that begins to defer, and each gets at least one.
func TestSessionsShareTheRetriesOfACheck(t *testing.T) {
	withRig(t, func(r *rig) {
		r.hold()
		r.connect(nsqdAt("idle"))
		for i := range 600 {
			r.deferName(fmt.Sprint("t", i, " full"))
		}
		r.m.check(time.Now())
		r.want("retried", len(r.s.next.changes), 501)
	})
}

func TestOnlyTopicsThatChangedSinceThePreviousCheckAreRead(t *testing.T) {
	withRig(t, func(r *rig) {
		r.declare(r.c, "before", "after", "never")
		r.m.listingsChecked = r.operate("-before")
		r.operate("-after")
		r.want("topics", r.m.changedTopics(), []string{"after"})
	})
}

// The peer holds t. Then its channel c is deleted and created again, and t is relisted.
func TestWhichChannelsARelistRegistersAgain(t *testing.T) {
	each(t, map[string]outcome[string]{
		"recreated":         {asIs, "t/c @4 relisted"},
		"checked already":   {func(r *rig) { r.m.listingsChecked = 4 }, ""},
		"held again":        {func(r *rig) { r.hold("t/c") }, ""},
		"deleted again":     {func(r *rig) { r.operate("-t/c t/c") }, ""},
		"no longer on nsqd": {func(r *rig) { r.c.declared.remove(nameOf("t/c")) }, ""},
		"topic is not held": {
			func(r *rig) { r.apply(func(c *store.Change) { c.Release(ownID, theNSQD.ID(), "t", "") }) }, "",
		},
		"deleted in the entry of a relist": {func(r *rig) {
			r.apply(func(c *store.Change) { c.DeleteChannel("t", "c"); c.CreateChannel("t", "c"); c.RelistTopic("t") })
		}, "t/c @5 relisted"},
	}, func(r *rig, _ string, tt outcome[string]) {
		r.declare(r.c, "t/c", "t/neverDeleted")
		r.hold("t/c")
		r.operate("-t/c t/c t/neverDeleted")
		r.apply(func(c *store.Change) { c.RelistTopic("t") })
		tt.change(r)
		l := r.s.listingLocked("t")
		r.look(l.read)
		l.updateLocked(time.Now())
		r.want("queued", r.queued(), tt.want)
		r.want("unlisted", len(r.s.unlisted), 0)
	})
}

// The older connection is dead, and the newer one has kept the topic.
func TestRelistWaitsWhileTooManyChangesAreQueued(t *testing.T) {
	each(t, map[int]string{99_999: "t @5 relisted", 100_000: ""}, func(r *rig, queued int, want string) {
		r.connect(theNSQD, "t").aliveAt, r.m.queued = time.Now().Add(5*time.Second), queued
		listing{s: r.s, topic: "t", deletedAt: 5, relistedAt: 6}.updateLocked(time.Now())
		r.want("queued", r.queued(), want)
	})
}

func TestUnlistedTopicsAreRecentForFiveSeconds(t *testing.T) {
	withRig(t, func(r *rig) {
		for i := range 40 {
			topic := fmt.Sprint("t", i)
			r.declare(r.c, topic)
			r.s.unlisted[topic] = unlistedTopic{since: time.Now(), elsewhere: i%2 == 0}
		}
		for _, pause := range []time.Duration{5*time.Second - 1, 1} {
			time.Sleep(pause)
			if got := r.m.Unlisted(); len(got) != 20 || got[0].Topic != "t1" || got[0].Recent != (pause > 1) {
				r.Errorf("got %+v", got)
			}
		}
	})
}
