package repair_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func (w *world) require(topic, channel string) {
	w.do(func() { w.applyLocked(func(c *store.Change) { c.RequireChannel(topic, channel) }) })
}

func (w *world) setFlag(on bool) { w.do(func() { w.disabled = !on; w.electLocked() }) }

func (w *world) wantGaps(want int) {
	w.t.Helper()
	w.view(func(v *store.View) {
		if gaps := v.ChannelGaps(nil, 10); len(gaps) != want {
			w.t.Errorf("the gaps are %+v, want %d", gaps, want)
		}
	})
}

func (w *world) wantRequests(want int, kinds ...string) {
	w.t.Helper()
	if got := w.count(kinds...); got != want {
		w.t.Errorf("%d requests of the kinds %v, want %d", got, kinds, want)
	}
}

func TestRequiredChannelIsCreatedBesideOthersWithoutAPause(t *testing.T) {
	run(t, func(w *world) {
		n := w.startNSQD("n", "t")
		time.Sleep(time.Minute)
		w.require("t", "d")
		time.Sleep(time.Second)
		n.wantMessages("t", map[string]int{"a": backlog, "b": backlog, "c": backlog, "d": 0})
		w.wantRequests(1, "pause")
	})
}

func TestChannelsThatAreCreatedTogetherShareOnePause(t *testing.T) {
	run(t, func(w *world) {
		n := w.startNSQD("n")
		w.do(func() { n.topics["t"] = &topic{depth: backlog, channels: map[string]int{}}; n.startLocked() })
		for _, channel := range allChannels {
			time.Sleep(400 * time.Millisecond)
			w.require("t", channel)
		}
		time.Sleep(time.Second)
		n.wantBacklog("t", allChannels...)
		w.wantRequests(1, "pause")
	})
}

func TestSteadyCreatesDoNotPostponeARepair(t *testing.T) {
	run(t, func(w *world) {
		n := w.startNSQD("n", "t")
		for i := range 100 {
			time.Sleep(100 * time.Millisecond)
			w.require("t", fmt.Sprint(i))
			w.do(func() {
				if _, exists := n.topics["t"].channels[fmt.Sprint(i-15)]; i >= 15 && !exists {
					t.Errorf("channel %d is missing after 1.5 s", i-15)
				}
			})
		}
		time.Sleep(2 * time.Second)
		w.wantGaps(0)
	})
}

func TestLeaderWithoutTheFlagOnlyReads(t *testing.T) {
	run(t, func(w *world) {
		w.setFlag(false)
		n, lagging := w.startNSQD("n", "t"), w.startNSQD("lagging", "t")
		w.do(func() { lagging.topics["t"].channels["a"] = 0 })
		time.Sleep(time.Hour)
		w.wantGaps(1)
		w.wantRequests(2, "read")
		w.wantRequests(0, "pause", "create", "unpause")
		w.setFlag(true)
		time.Sleep(time.Second)
		n.wantBacklog("t", allChannels...)
	})
}

func TestTurningTheFlagOffEndsTheRetries(t *testing.T) {
	run(t, func(w *world) {
		w.setFaults(func(r request) fault { return fault{drop: r.kind == "locate"} })
		w.startNSQD("n", "t")
		time.Sleep(time.Minute)
		w.setFlag(false)
		w.setFaults(func(request) fault { return fault{} })
		time.Sleep(time.Minute)
		w.wantGaps(1)
		w.wantRequests(0, "pause", "create", "unpause")
	})
}

func TestIdleLeaderScansNothing(t *testing.T) {
	run(t, func(w *world) {
		w.startNSQD("n", "t")
		time.Sleep(time.Minute)
		before := w.views.Load()
		if time.Sleep(time.Hour); w.views.Load() != before {
			t.Errorf("the leader has read the registry %d times", w.views.Load()-before)
		}
	})
}

func TestAllTopicsArePausedBeforeTheFirstChannel(t *testing.T) {
	topics := make([]string, 200)
	for i := range topics {
		topics[i] = fmt.Sprint("t", i)
	}
	run(t, func(w *world) {
		w.setFaults(func(request) fault { return fault{delay: 20 * time.Millisecond} })
		n := w.startNSQD("n", topics...)
		w.do(func() { n.consumers = true })
		time.Sleep(time.Minute)
		for _, topic := range topics {
			n.wantBacklog(topic, allChannels...)
		}
		w.do(func() {
			first := slices.IndexFunc(w.requests, func(r request) bool { return r.kind == "create" })
			if slices.ContainsFunc(w.requests[first:], func(r request) bool { return r.kind == "pause" }) {
				t.Error("a pause has waited for the creation of a channel")
			}
		})
	})
}

func TestRepairUnderAnOperatorsPauseSurvivesTheLeader(t *testing.T) {
	run(t, func(w *world) {
		w.failAt("create", fault{after: replaceLeader(true, time.Second)})
		n := w.startNSQD("n", "t")
		w.do(func() { n.topics["t"].paused, n.topics["t"].pausedByOperator = true, true })
		time.Sleep(time.Minute)
		n.wantMessages("t", map[string]int{"a": 0, "b": 0, "c": 0})
	})
}

func TestUnregisteredChannelAfterTheLossOfTheDisk(t *testing.T) {
	for name, tt := range map[string]struct {
		confirmed bool
		want      []string
	}{
		"deleted":       {confirmed: true, want: []string{"a", "c"}},
		"shutting down": {want: allChannels},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				n := w.startNSQD("n", "t")
				time.Sleep(time.Minute)
				w.do(func() {
					delete(n.topics["t"].channels, "b")
					w.applyLocked(func(c *store.Change) { c.Unregister(n.session, n.info().ID(), "t", "b") })
				})
				time.Sleep(time.Second)
				w.do(func() {
					w.applyLocked(func(c *store.Change) {
						if tt.confirmed {
							c.ConfirmOptOut(c.UnconfirmedOptOuts()[0])
						}
					})
					n.topics["t"] = &topic{depth: backlog, channels: map[string]int{}}
					n.restartLocked(0)
				})
				time.Sleep(time.Minute)
				n.wantBacklog("t", tt.want...)
			})
		})
	}
}

func TestPauseFollowsAnNSQDOnlyIfItsIdentityIsCertain(t *testing.T) {
	for name, tt := range map[string]struct {
		before, after []string // These other nsqds start before and after the pause.
		returnsAs     string
		pausedLater   bool // pausedLater is set if the pause at the new address is an operator's.
		follows       bool
	}{
		"same hostname":      {before: []string{"other"}, returnsAs: "n.2", follows: true},
		"another hostname":   {returnsAs: "m.2"},
		"namesake before":    {before: []string{"n.3"}, returnsAs: "n.3"},
		"two namesakes now":  {after: []string{"n.3"}, returnsAs: "n.2"},
		"not paused at once": {returnsAs: "n.2", pausedLater: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				for _, host := range tt.before {
					w.startNSQD(host)
				}
				w.failAt("create", fault{after: func(w *world) { w.nsqds["n.1"].restartLocked(time.Hour) }})
				old := w.startNSQD("n.1", "t")
				time.Sleep(time.Second)
				for _, host := range tt.after {
					w.startNSQD(host)
				}
				data := &topic{depth: backlog, paused: !tt.pausedLater, channels: map[string]int{"a": 0}}
				moved := &nsqd{
					w: w, host: tt.returnsAs, hostname: tt.returnsAs[:1], topics: map[string]*topic{"t": data},
					session: registry.SessionID{Node: peer, Epoch: 2},
				}
				w.do(func() { old.topics, w.nsqds[moved.host] = nil, moved; moved.startLocked() })
				time.Sleep(10 * time.Second)
				if tt.follows {
					moved.wantBacklog("t", allChannels...)
					w.do(w.checkCleanLocked)
				} else { // The check at the end requires that the pause stays.
					w.do(func() { data.paused, data.pausedByOperator = data.paused || tt.pausedLater, true })
				}
				time.Sleep(2 * time.Hour)
			})
		})
	}
}

func TestGapStaysWhileARegisteredTopicIsMissingOnTheNSQD(t *testing.T) {
	run(t, func(w *world) {
		n := w.startNSQD("n", "t")
		w.do(func() { delete(n.topics, "t") })
		time.Sleep(5 * time.Second)
		w.wantRequests(0, "pause", "create", "unpause")
		w.wantGaps(1)

		// The registry has the topic already, so its REGISTER changes nothing.
		w.do(func() { n.topics["t"] = &topic{depth: backlog, channels: map[string]int{}} })
		time.Sleep(5 * time.Second)
		n.wantBacklog("t", allChannels...)
	})
}

func TestHalfRepairedTopicStaysPaused(t *testing.T) {
	run(t, func(w *world) {
		w.setFaults(func(r request) fault {
			return fault{drop: r.kind == "create" && len(w.nsqds["n"].topics["t"].channels) > 0}
		})
		n := w.startNSQD("n", "t")
		time.Sleep(time.Minute)
		w.setFaults(func(request) fault { return fault{} })
		time.Sleep(2 * time.Second)
		n.wantBacklog("t", allChannels...)
	})
}

func TestWhenTheLeaderFirstContactsAnNSQD(t *testing.T) {
	for name, tt := range map[string]struct {
		peerHasFlag, leaderHasFlag bool
		want                       time.Duration
	}{
		"hidden":                  {true, true, 250 * time.Millisecond},
		"listed":                  {false, true, 500 * time.Millisecond},
		"listed, and only a read": {false, false, 3 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.setFlag(tt.leaderHasFlag)
				w.do(func() { w.disabled = !tt.peerHasFlag })
				time.Sleep(time.Second)
				w.startNSQD("n", "t")
				for requests, pause := range []time.Duration{tt.want - 1, 1} {
					time.Sleep(pause)
					synctest.Wait()
					w.wantRequests(requests, "locate")
				}
				time.Sleep(time.Second)
			})
		})
	}
}

// A peer that stops exits once Run has returned.
func TestRunReturnsOnlyAfterItHasUndoneItsPause(t *testing.T) {
	run(t, func(w *world) {
		w.failAt("pause", fault{after: func(w *world) { w.deposeLocked(false) }})
		n := w.startNSQD("n", "t")
		time.Sleep(250 * time.Millisecond)
		testutil.Await(w.t, w.tasks.Wait, "the return of Run")
		n.wantBacklog("t", allChannels...)
		w.do(w.electLocked)
		time.Sleep(time.Minute)
	})
}
