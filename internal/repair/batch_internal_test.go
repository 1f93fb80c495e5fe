package repair

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestNSQDsThatKeepFailingAreLocatedApart(t *testing.T) {
	record(t, func(t *testing.T, r *recorder) {
		r.refused = "read"
		for failures, want := range map[int]string{2: "locate read", 3: "relocate read"} {
			a := &attempt{Duty: r.c.Duty, progress: progress{failures: failures}, readOnly: true}
			r.c.runBatch(t.Context(), theNSQD, newEndpoint(), []*attempt{a})
			r.want(t, want)
		}
	})
}

func TestNamesakesDifferOnlyInTheirAddress(t *testing.T) {
	record(t, func(t *testing.T, r *recorder) {
		others := []registry.ProducerInfo{
			{Hostname: "n", BroadcastAddress: "n.2", TCPPort: 4150, HTTPPort: 4151},
			{Hostname: "m", BroadcastAddress: "n.3", TCPPort: 4150, HTTPPort: 4151},
			{Hostname: "n", BroadcastAddress: "n.4", TCPPort: 1, HTTPPort: 4151},
			{Hostname: "n", BroadcastAddress: "n.5", TCPPort: 4150, HTTPPort: 1},
		}
		for _, other := range others {
			r.apply(t, func(c *store.Change) { open(c, other) })
		}
		if got := r.c.namesakes(theNSQD); !slices.Equal(got, others[:1]) {
			t.Errorf("got %+v", got)
		}
	})
}

func TestWhichPausesFollowAnNSQD(t *testing.T) {
	movable := registry.Repair{Movable: true}
	for name, tt := range map[string]struct {
		repair               registry.Repair
		topic, refused, want string
	}{
		"paused there":     {movable, "paused", "", "relocate read move"},
		"not paused there": {movable, "", "", "relocate read intent"},
		"unreachable":      {movable, "paused", "relocate", "relocate"},
		"unreadable":       {movable, "paused", "read", "relocate read"},
		"not movable":      {registry.Repair{}, "paused", "", ""},
		"still connected":  {registry.Repair{Movable: true, Connected: true}, "paused", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			record(t, func(t *testing.T, r *recorder) {
				former := theNSQD
				former.BroadcastAddress, r.topic, r.refused = "n.0", strings.Fields(tt.topic), tt.refused
				batch := []*attempt{{task: store.RepairTask{Repair: tt.repair}}}
				r.c.followPauses(t.Context(), former, newEndpoint(), batch)
				r.want(t, tt.want)
			})
		})
	}
}

func TestOnlyCurrentHiddenRepairsBecomeOverdue(t *testing.T) {
	record(t, func(t *testing.T, r *recorder) {
		hidden := store.RepairTask{Repair: registry.Repair{Hidden: true}}
		r.c.index, r.c.jobs = 2, map[key]*job{
			{topic: "hidden"}: {task: hidden, scanned: 2, hiddenAt: time.Now()},
			{topic: "listed"}: {scanned: 2, hiddenAt: time.Now()},
			{topic: "ended"}:  {task: hidden, scanned: 1, hiddenAt: time.Now()},
		}
		time.Sleep(1700*ms - 1)
		r.c.listOverdue(t.Context())
		r.want(t, "")
		time.Sleep(time.Nanosecond)
		r.c.listOverdue(t.Context())
		r.want(t, "list")
	})
}

func TestScanDropsOnlyIdleJobsThatHaveEnded(t *testing.T) {
	record(t, func(t *testing.T, r *recorder) {
		r.c.jobs = map[key]*job{{topic: "idle"}: {}, {topic: "running"}: {running: &attempt{}}}
		r.c.scan()
		scanned := key{topic: "t", nsqd: theNSQD.ID()}
		if len(r.c.jobs) != 2 || r.c.jobs[key{topic: "running"}] == nil || r.c.jobs[scanned] == nil {
			t.Errorf("the jobs are %v", r.c.jobs)
		}
		r.want(t, "")
	})
}

// busyCluster has a new log entry at all times, and takes a while for each view.
type busyCluster struct {
	Cluster
	viewTakes time.Duration
	views     chan time.Time
}

func (c busyCluster) View(func(*store.View) error) error {
	c.views <- time.Now()
	time.Sleep(c.viewTakes)
	return nil
}

func (busyCluster) WaitApplied(context.Context, uint64) error { return nil }

func TestSlowScansAreSpreadOut(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{ms: 50 * ms, 20 * ms: 80 * ms, time.Second: 250 * ms} {
		synctest.Test(t, func(t *testing.T) {
			c := busyCluster{viewTakes: took, views: make(chan time.Time, 2)}
			ctx, cancel := context.WithTimeout(t.Context(), 2*took+want)
			defer cancel()
			Duty{Cluster: c}.Run(ctx)
			first := <-c.views
			if pause := (<-c.views).Sub(first) - took; pause != want {
				t.Errorf("a scan of %v is followed by a pause of %v, want %v", took, pause, want)
			}
		})
	}
}

func TestPauseMayFollowOnlyAUniqueHostname(t *testing.T) {
	namesake, nameless := theNSQD, theNSQD
	namesake.BroadcastAddress, nameless.Hostname = "n.2", ""
	for nsqd, want := range map[registry.ProducerInfo]bool{theNSQD: true, namesake: false, nameless: false} {
		record(t, func(t *testing.T, r *recorder) {
			j := job{task: store.RepairTask{Repair: registry.Repair{Topic: "t", NSQD: nsqd}}}
			r.c.runBatch(t.Context(), nsqd, newEndpoint(), []*attempt{j.start(r.c.Duty, false)})
			if intent := r.steps[0]; intent.Step != registry.RepairPause || intent.Movable != want {
				t.Errorf("the first step for %+v is %+v, want an intent with Movable %v", nsqd, intent, want)
			}
		})
	}
}

// The state of an earlier term may lack the previous leader's intent, whose pause would then pass for an operator's.
func TestScanWaitsForAnEntryOfItsOwnTerm(t *testing.T) {
	record(t, func(t *testing.T, r *recorder) {
		r.c.Term, r.c.jobs = 2, map[key]*job{}
		r.c.scan()
		if len(r.c.jobs) > 0 {
			t.Errorf("the jobs are %v, want none", r.c.jobs)
		}
	})
}

func TestOverdueRepairsBeyondOneProposalAreListedToo(t *testing.T) {
	record(t, func(t *testing.T, r *recorder) {
		r.c.jobs = map[key]*job{}
		for i := range MaxProposal + 1 {
			r.c.jobs[key{topic: strconv.Itoa(i)}] = &job{task: store.RepairTask{Repair: registry.Repair{Hidden: true}}}
		}
		r.c.listOverdue(t.Context())
		if len(r.steps) != len(r.c.jobs) {
			t.Errorf("%d of %d repairs were listed", len(r.steps), len(r.c.jobs))
		}
	})
}
