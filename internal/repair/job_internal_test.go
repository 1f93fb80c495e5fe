package repair

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const ms = time.Millisecond

func TestDelayUntilTheNextAttempt(t *testing.T) {
	hidden, away := registry.Repair{Hidden: true}, registry.Repair{Pausing: true}
	paused := registry.Repair{Pausing: true, Connected: true}
	for name, tt := range map[string]struct {
		repair                    registry.Repair
		age, unchanged            time.Duration
		failed, running, readOnly bool // failed is set if an attempt at this version has ended just now.
		want                      time.Duration
	}{
		"hidden nsqd":             {repair: hidden, age: 100 * ms, want: 150 * ms},
		"listed nsqd":             {age: 200 * ms, unchanged: 100 * ms, want: 400 * ms},
		"channels keep coming":    {age: 900 * ms, want: 100 * ms},
		"read only":               {readOnly: true, age: time.Hour, unchanged: time.Second, want: 2 * time.Second},
		"read only, already read": {readOnly: true, failed: true, want: never},
		"running":                 {repair: hidden, running: true, want: never},
		"least backoff":           {repair: hidden, failed: true, age: 300 * ms, want: 250 * ms},
		"a quarter of the age":    {failed: true, age: 8 * time.Second, want: 2 * time.Second},
		"most backoff":            {failed: true, age: time.Hour, want: 15 * time.Second},
		"paused":                  {repair: paused, failed: true, age: time.Hour, want: time.Second},
		"paused, briefly away":    {repair: away, failed: true, age: time.Minute - 1, want: time.Second},
		"paused, long away":       {repair: away, failed: true, age: time.Minute, want: 15 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			now := time.Now()
			j := job{task: store.RepairTask{Repair: tt.repair, Version: 1}}
			if j.began, j.changed = now.Add(-tt.age), now.Add(-tt.unchanged); tt.failed {
				j.lastAttempt, j.attempted = now, 1
			}
			if tt.running {
				j.start(Duty{}, false)
			}
			if got := j.delay(tt.readOnly, true); got != tt.want || got <= 0 {
				t.Errorf("%s: got %v, want %v", name, got, tt.want)
			}
		})
	}
}

func TestWhichJobsAreRequested(t *testing.T) {
	for task, want := range map[store.RepairTask]bool{
		{}:                                  false,
		{Repair: registry.Repair{Index: 1}}: true,
		{Repair: registry.Repair{Index: 1}, Failure: "timeout"}:                false,
		{Repair: registry.Repair{Index: 1, Hidden: true}, Failure: "timeout"}:  true,
		{Repair: registry.Repair{Index: 1, Pausing: true}, Failure: "timeout"}: true,
	} {
		if got := (&job{task: task}).isRequested(); got != want {
			t.Errorf("%+v: got %v", task, got)
		}
	}
}

// The task changes while an attempt runs, and then the attempt ends.
func TestWhatAJobKeepsOfAnAttempt(t *testing.T) {
	failed, uncertain := progress{failures: 1}, progress{failures: 1, pauseMayArrive: true}
	for name, tt := range map[string]struct {
		task              registry.Repair
		attempt, want     progress
		succeeded, isAnew bool
	}{
		"failure":                {task: registry.Repair{Index: 1, Hidden: true}, attempt: failed, want: failed},
		"requested again":        {task: registry.Repair{Index: 2}, attempt: failed, want: failed},
		"success, still hidden":  {registry.Repair{Index: 1, Hidden: true}, failed, failed, true, false},
		"success, a further gap": {registry.Repair{}, failed, progress{}, true, true},
		"restart":                {task: registry.Repair{Index: 2, Hidden: true}, attempt: failed, isAnew: true},
		"restart during a pause request": {
			registry.Repair{Index: 2, Hidden: true}, uncertain, progress{pauseMayArrive: true}, false, true,
		},
		"restart after an intent": {
			registry.Repair{Index: 2, Hidden: true, Pausing: true}, failed, progress{pauseMayArrive: true}, false, true,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var j job
			j.update(store.RepairTask{Repair: registry.Repair{Index: 1, Hidden: true}, Version: 1}, 1)
			a := j.start(Duty{}, false)
			time.Sleep(time.Second)
			j.update(store.RepairTask{Repair: tt.task, Version: 2}, 2)
			if j.collect(); j.running != a {
				t.Errorf("%s: the attempt was collected before its end", name)
			}
			a.progress, a.succeeded = tt.attempt, tt.succeeded
			a.ended.Store(true)
			if j.collect(); j.running != nil || j.progress != tt.want || j.began.Equal(time.Now()) != tt.isAnew {
				t.Errorf("%s: the job is %v old, with the progress %+v", name, time.Since(j.began), j.progress)
			}
		})
	}
}

func TestOnlyANewRequestRestartsTheTimeForWhichAnNSQDIsHidden(t *testing.T) {
	for name, tt := range map[string]struct {
		before, after registry.Repair
		want          time.Duration
	}{
		"intent":  {registry.Repair{Index: 1}, registry.Repair{Index: 1, Pausing: true}, time.Second},
		"move":    {registry.Repair{Index: 1}, registry.Repair{Index: 2, Pausing: true}, time.Second},
		"restart": {registry.Repair{Index: 1}, registry.Repair{Index: 2}, 0},
		"restart under a pause": {
			registry.Repair{Index: 1, Pausing: true}, registry.Repair{Index: 2, Pausing: true}, 0,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var j job
			tt.before.Hidden, tt.after.Hidden = true, true
			j.update(store.RepairTask{Repair: tt.before}, 1)
			time.Sleep(time.Second)
			j.update(store.RepairTask{Repair: tt.after}, 2)
			if got := time.Since(j.hiddenAt); got != tt.want {
				t.Errorf("%s: hidden for %v, want %v", name, got, tt.want)
			}
		})
	}
}

func TestJobForgetsWhatItLearnedAboutAnotherHost(t *testing.T) {
	var j job
	task := store.RepairTask{Repair: registry.Repair{NSQD: theNSQD, Pausing: true}}
	j.update(task, 1)
	if !j.progress.pauseMayArrive {
		t.Error("a new leader does not expect the pause request of the previous one")
	}
	j.progress = progress{createErrors: maxCreateErrors, created: true}
	task.NSQD.Hostname = "other"
	j.update(task, 2)
	if want := (progress{pauseMayArrive: true}); j.progress != want {
		t.Errorf("the progress is %+v, want %+v", j.progress, want)
	}
}

func TestHostsThatHadOneIDHaveSeparateJobs(t *testing.T) {
	current := store.RepairTask{Repair: registry.Repair{Topic: "t", NSQD: theNSQD}}
	first, second := current, current
	first.Displaced, second.Displaced, second.NSQD.Hostname = true, true, "other"
	if keys := map[key]bool{keyOf(current): true, keyOf(first): true, keyOf(second): true}; len(keys) != 3 {
		t.Errorf("three tasks have the keys %v", keys)
	}
}

func TestWhenAnNSQDHasDeparted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var j job
		for i, step := range []struct {
			repair registry.Repair
			wait   time.Duration
			want   bool
		}{
			{wait: 5*time.Minute - 1},
			{wait: 1, want: true},
			{repair: registry.Repair{Connected: true}, wait: time.Hour},
			{wait: 5*time.Minute - 1},
			{repair: registry.Repair{Displaced: true}, want: true},
		} {
			j.update(store.RepairTask{Repair: step.repair}, uint64(i))
			time.Sleep(step.wait)
			if got := j.hasDeparted(); got != step.want {
				t.Errorf("step %d: got %v", i, got)
			}
		}
	})
}
