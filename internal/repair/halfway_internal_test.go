package repair

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestAttemptWhenSomethingChangesHalfway(t *testing.T) {
	const (
		intent   = "read intent"
		paused   = intent + " pause"
		unpaused = paused + " read +a +b unpause"
		done     = "read done finish INFO"
	)
	type change func(t *testing.T, r *recorder, endTerm func())
	var (
		termEnds   change = func(_ *testing.T, _ *recorder, endTerm func()) { endTerm() }
		readsFail  change = func(_ *testing.T, r *recorder, _ func()) { r.refused = "read" }
		pauseEnds  change = func(_ *testing.T, r *recorder, _ func()) { r.topic = nil }
		isRejected change = func(_ *testing.T, r *recorder, _ func()) { r.rejected = "intent" }
		peerLags   change = func(_ *testing.T, r *recorder, _ func()) { r.lags = true }
		cIsAdded   change = func(t *testing.T, r *recorder, _ func()) {
			r.apply(t, func(c *store.Change) { c.RequireChannel("t", "c") })
		}
	)
	takes := func(d time.Duration) change { return func(*testing.T, *recorder, func()) { time.Sleep(d) } }

	for name, tt := range map[string]struct {
		topic, refused string
		pausing        bool
		progress       progress
		after          string // The changes happen after these requests, and want has the rest.
		changes        []change
		want           string
	}{
		"no pause if the registry rejects the intent": {after: intent, changes: []change{isRejected}},
		"no pause until the intent is applied":        {after: intent, changes: []change{peerLags}, want: "WARN"},
		"no pause after the term":                     {after: intent, changes: []change{termEnds}},
		"no pause after its deadline": {
			after: intent, changes: []change{takes(3*time.Second + 1)}, want: "WARN",
		},
		"a slow intent needs another read": {
			after: intent, changes: []change{takes(time.Second)}, want: "read pause read +a +b unpause " + done,
		},
		"no pause if that read fails": {
			after: intent, changes: []change{takes(time.Second), readsFail}, want: "read WARN",
		},

		"a slow barrier needs another read": {
			topic: "a", after: "read barrier", changes: []change{takes(time.Second)}, want: "read +b " + done,
		},
		"no channel if that read fails": {
			topic: "a", after: "read barrier", changes: []change{takes(time.Second), readsFail}, want: "read WARN",
		},
		"no channel if the pause is unconfirmed": {after: paused, changes: []change{readsFail}, want: "read WARN"},
		"no channel if the pause has ended":      {after: paused, changes: []change{pauseEnds}, want: "read WARN"},
		"no channel if an operator's pause has ended": {
			topic: "paused", after: "read fill", changes: []change{pauseEnds}, want: "read WARN",
		},
		"no channel after the term without a pause": {topic: "a", after: "read barrier", changes: []change{termEnds}},

		"a pause is undone after the term": {
			after: paused, changes: []change{termEnds}, want: "read +a +b unpause read",
		},
		"a pause is left to the next leader a second after the term": {
			after: paused + " read +a", changes: []change{termEnds, takes(time.Second + 1)},
		},
		"a channel that is added meanwhile shares the pause": {
			after: paused + " read +a", changes: []change{cIsAdded}, want: "+b +c unpause " + done,
		},
		"a channel that is added later is no failure": {after: unpaused, changes: []change{cIsAdded}, want: done},
		"no unpause if a channel fails and the others are unknown": {
			topic: "paused a", pausing: true, refused: "+b", progress: progress{createErrors: maxCreateErrors},
			after: "read barrier read +b", changes: []change{readsFail}, want: "read WARN",
		},
		"no result if the unpause is unconfirmed": {after: unpaused, changes: []change{readsFail}, want: "read WARN"},
		"no result if the channel is unconfirmed": {
			topic: "a", after: "read barrier +b", changes: []change{readsFail}, want: "read WARN",
		},
	} {
		t.Run(name, func(t *testing.T) {
			record(t, func(t *testing.T, r *recorder) {
				ctx, endTerm := context.WithCancel(t.Context())
				defer endTerm()
				r.topic, r.refused, r.after = strings.Fields(tt.topic), tt.refused, "locate "+tt.after
				r.then = func() {
					for _, change := range tt.changes {
						change(t, r, endTerm)
					}
				}
				repair := registry.Repair{Topic: "t", NSQD: theNSQD, Pausing: tt.pausing}
				j := job{task: store.RepairTask{Repair: repair}, progress: tt.progress}
				r.c.runBatch(ctx, theNSQD, newEndpoint(), []*attempt{j.start(r.c.Duty, false)})
				r.want(t, strings.TrimSpace(r.after+" "+tt.want))
			})
		})
	}
}

// A repair that ended sooner would leave the topic paused if a delayed pause request arrived after all.
func TestSettleTimeStartsAgainWithEachPause(t *testing.T) {
	for name, tt := range map[string]struct{ topic, refused, want string }{
		"the topic is found paused": {topic: "paused a b", want: "locate read barrier read unpause read"},
		"another request fails":     {refused: "pause", want: "locate read intent pause WARN"},
	} {
		t.Run(name, func(t *testing.T) {
			record(t, func(t *testing.T, r *recorder) {
				j := job{
					task:     store.RepairTask{Repair: registry.Repair{Topic: "t", NSQD: theNSQD, Pausing: true}},
					progress: progress{pauseMayArrive: true, unpausedSince: time.Now().Add(-time.Hour)},
				}
				attemptAfter := func(d time.Duration, want string) {
					t.Helper()
					time.Sleep(d)
					r.c.runBatch(t.Context(), theNSQD, newEndpoint(), []*attempt{j.start(r.c.Duty, false)})
					j.collect()
					r.want(t, want)
				}
				r.topic, r.refused = strings.Fields(tt.topic), tt.refused
				attemptAfter(0, tt.want)
				r.topic, j.progress.created = []string{"a", "b"}, true
				attemptAfter(0, "locate read")
				attemptAfter(4*time.Second-1, "locate read")
				attemptAfter(1, "locate read done finish INFO")
			})
		})
	}
}

// After a restart, a topic gets the channels of other hosts too. After a reconnect, it must not.
func TestOnlyAVerifiedRestartIsNoReconnect(t *testing.T) {
	now := nsqapi.Identity{ID: theNSQD.ID(), Hostname: "n", StartTime: 7}
	for name, tt := range map[string]struct {
		hostname  string
		startTime int64
		mayResume bool
		want      bool
	}{
		"the same process":         {"n", 7, true, true},
		"an unverified process":    {"n", 0, true, true},
		"an earlier process":       {"n", 6, true, false},
		"another, unverified host": {"m", 0, true, false},
		"nothing to resume":        {"n", 7, false, false},
	} {
		a := attempt{target: nsqapi.Target{Identity: now}}
		a.task.MayResume, a.task.Earlier.Hostname, a.task.Earlier.StartTime = tt.mayResume, tt.hostname, tt.startTime
		if got := a.hasOnlyReconnected(); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestReconnectIsCommittedBeforeTheTopicIsRead(t *testing.T) {
	for refused, want := range map[string]string{
		"":       "locate resume read barrier +b read done finish INFO",
		"resume": "locate resume WARN",
	} {
		record(t, func(t *testing.T, r *recorder) {
			r.topic, r.refused = []string{"a"}, refused
			j := job{task: store.RepairTask{Repair: registry.Repair{Topic: "t", NSQD: theNSQD}}}
			j.task.MayResume, j.task.Earlier.Hostname = true, theNSQD.Hostname
			r.c.runBatch(t.Context(), theNSQD, newEndpoint(), []*attempt{j.start(r.c.Duty, false)})
			r.want(t, want)
		})
	}
}
