package repair_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// steps is the number of requests in a repair of three channels in which nothing fails.
const steps = 11

func (w *world) setFaults(inject func(request) fault) { w.do(func() { w.inject = inject }) }

// failAt injects a fault into the first request of a kind.
func (w *world) failAt(kind string, f fault) {
	w.setFaults(func(r request) (injected fault) {
		if r.kind == kind {
			injected, f = f, fault{}
		}
		return injected
	})
}

// wantResult requires that one repair has ended with a step, and that the history agrees.
func (w *world) wantResult(want registry.RepairStep) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Equal(w.results, []registry.RepairStep{want}) {
		w.t.Errorf("repairs have ended with the steps %v, want %v", w.results, want)
	}
	w.view(func(v *store.View) {
		recorded := slices.ContainsFunc(v.Past(), func(p registry.Past) bool {
			return p.Kind == registry.ChannelsRepaired
		})
		if recorded != (want == registry.RepairDone) {
			w.t.Errorf("the history has a repair: %v", recorded)
		}
	})
}

func (w *world) wantListed(topic string, n *nsqd) {
	w.t.Helper()
	w.view(func(v *store.View) {
		if t, _ := v.Topic(topic); !slices.Contains(t.Producers, n.info()) {
			w.t.Errorf("lookups of %s omit %s", topic, n.host)
		}
	})
}

func TestEveryChannelGetsTheBacklog(t *testing.T) {
	run(t, func(w *world) {
		n := w.startNSQD("n", "t")
		w.do(func() { n.consumers = true })
		time.Sleep(500 * time.Millisecond)
		n.wantBacklog("t", allChannels...)
		w.wantListed("t", n)
		w.wantResult(registry.RepairDone)
		time.Sleep(time.Minute)
		if got := w.count("locate", "read", "barrier", "commit", "list", "pause", "create", "unpause"); got != steps {
			t.Errorf("%d requests, want %d", got, steps)
		}
	})
}

func TestNSQDThatFetchedItsChannelsGetsNoRequest(t *testing.T) {
	run(t, func(w *world) {
		n := w.startNSQD("n", "t")
		time.Sleep(200 * time.Millisecond)
		w.do(func() { n.createChannelLocked(registry.Name{Topic: "t", Channel: "a"}) })
		time.Sleep(latency)
		w.wantListed("t", n)
		if time.Sleep(time.Minute); w.count("locate", "commit") > 0 {
			t.Error("lookupd has sent a request")
		}
	})
}

func TestUnneededRepairChangesNothing(t *testing.T) {
	for name, change := range map[string]func(w *world){
		"the nsqd has an unregistered channel": func(w *world) { w.nsqds["n"].topics["t"].channels["a"] = 0 },
		"all durable channels were deleted": func(w *world) {
			for _, channel := range allChannels {
				w.applyLocked(func(c *store.Change) { c.DeleteChannel("t", channel) })
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.failAt("locate", fault{before: change})
				n := w.startNSQD("n", "t")
				time.Sleep(500 * time.Millisecond)
				w.wantListed("t", n)
				if name != "all durable channels were deleted" { // The registry ends that repair by itself.
					w.wantResult(registry.RepairUnneeded)
				}
				if got := w.count("pause", "create", "unpause"); got > 0 {
					t.Errorf("%d requests have changed the nsqd", got)
				}
			})
		})
	}
}

func TestOperatorsPauseStays(t *testing.T) {
	run(t, func(w *world) {
		n := w.startNSQD("n", "t")
		w.do(func() { n.topics["t"].paused, n.topics["t"].pausedByOperator = true, true })
		time.Sleep(time.Minute)
		w.wantResult(registry.RepairDone)
		w.do(func() {
			w.checkCleanLocked()
			n.topics["t"].paused, n.topics["t"].pausedByOperator = false, false
			n.topics["t"].pump()
		})
		n.wantBacklog("t", allChannels...)
	})
}

func replaceLeader(kill bool, election time.Duration) func(*world) {
	return func(w *world) {
		if w.leader != nil {
			w.deposeLocked(kill)
			w.after(election, w.electLocked)
		}
	}
}

func restartNSQD(downtime time.Duration) func(*world) {
	return func(w *world) { w.nsqds["n"].restartLocked(downtime) }
}

var faults = map[string]struct {
	fault
	// slow is set if the fault can outlast the time for which lookups omit the nsqd. A consumer may then be first.
	slow bool
}{
	"request lost":           {fault: fault{drop: true}},
	"response lost":          {fault: fault{loseResponse: true}},
	"request arrives late":   {fault: fault{late: 2900 * time.Millisecond}},
	"request is slow":        {fault: fault{delay: time.Second}},
	"request times out":      {fault: fault{delay: requestTimeout, drop: true}, slow: true},
	"leader killed before":   {fault: fault{before: replaceLeader(true, time.Second)}},
	"leader killed after":    {fault: fault{after: replaceLeader(true, time.Second)}},
	"leader killed, late":    {fault: fault{before: replaceLeader(true, 0), late: 2900 * time.Millisecond}},
	"leader replaced before": {fault: fault{before: replaceLeader(false, 0)}},
	"leader replaced after":  {fault: fault{after: replaceLeader(false, 0)}},
	"quorum lost":            {fault: fault{after: replaceLeader(false, 20*time.Second)}},
	"nsqd restarted before":  {fault: fault{before: restartNSQD(100 * time.Millisecond)}},
	"nsqd restarted after":   {fault: fault{after: restartNSQD(100 * time.Millisecond)}},
	"nsqd away":              {fault: fault{after: restartNSQD(70 * time.Second)}},
}

// recovery is longer than any fault and its consequences.
const recovery = 90 * time.Second

func TestOneFaultAtEachStep(t *testing.T) {
	for name, f := range faults {
		for step := 1; step <= steps; step++ {
			for _, pausedByOperator := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/step %d/paused %v", name, step, pausedByOperator), func(t *testing.T) {
					run(t, func(w *world) {
						w.setFaults(func(r request) fault { return map[int]fault{step: f.fault}[r.number] })
						n := w.startNSQD("n", "t")
						w.do(func() {
							n.consumers = true
							n.topics["t"].paused, n.topics["t"].pausedByOperator = pausedByOperator, pausedByOperator
						})
						time.Sleep(recovery)
						w.wantListed("t", n)
						if !f.slow && !pausedByOperator {
							n.wantBacklog("t", allChannels...)
						}
					})
				})
			}
		}
	}
}

func TestManyFaults(t *testing.T) {
	names := slices.Sorted(maps.Keys(faults))
	for seed := range uint64(300) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			run(t, func(w *world) {
				random, left := rand.New(rand.NewPCG(seed, 0)), 5
				var last time.Time
				w.setFaults(func(r request) fault {
					if left == 0 || r.kind == "list" || random.IntN(4) > 0 { // Without a commit, no nsqd can be listed.
						return fault{}
					}
					left, last = left-1, time.Now()
					return faults[names[random.IntN(len(names))]].fault
				})
				n := w.startNSQD("n", "t")
				w.do(func() { n.consumers = seed%2 == 0 })
				for quiet := false; !quiet; w.do(func() { quiet = time.Since(last) >= recovery }) {
					time.Sleep(recovery)
				}
				w.wantListed("t", n)
			})
		})
	}
}

func TestTopicIsUnpausedWithoutAQuorum(t *testing.T) {
	for step := 1; step <= steps; step++ {
		run(t, func(w *world) {
			w.setFaults(func(r request) fault {
				return map[int]fault{step: {before: func(w *world) { w.deposeLocked(false) }}}[r.number]
			})
			n := w.startNSQD("n", "t")
			time.Sleep(2 * time.Second)
			w.do(func() {
				if n.topics["t"].paused {
					t.Errorf("the quorum was lost at step %d, and the topic is still paused", step)
				}
				w.electLocked()
			})
			time.Sleep(time.Minute)
			n.wantBacklog("t", allChannels...)
		})
	}
}

func TestFailedRepairListsTheNSQDAndIsRetried(t *testing.T) {
	for _, kind := range []string{"locate", "read", "pause", "create"} {
		for how, f := range map[string]fault{"refused": {drop: true}, "hangs": {delay: time.Hour}} {
			t.Run(kind+" "+how, func(t *testing.T) {
				run(t, func(w *world) {
					w.setFaults(func(r request) fault { return map[string]fault{kind: f}[r.kind] })
					n := w.startNSQD("n", "t")
					time.Sleep(maxHidden)
					w.wantListed("t", n)
					time.Sleep(30 * time.Second)
					w.wantResult(registry.RepairFailed)
					w.view(func(v *store.View) {
						gaps := v.ChannelGaps(nil, 10)
						if len(gaps) != 1 || !strings.Contains(gaps[0].Failure, errInjected.Error()) {
							t.Errorf("the gaps do not say why: %+v", gaps)
						}
					})
					time.Sleep(time.Hour)
					w.wantResult(registry.RepairFailed)
					if got := w.count(kind); got > 2*int(time.Hour/(15*time.Second)) {
						t.Errorf("%d requests in an hour", got)
					}
					w.setFaults(func(request) fault { return fault{} })
					time.Sleep(35 * time.Second)
					n.wantBacklog("t", allChannels...)
				})
			})
		}
	}
}

func TestRepairContinuesAfterTheNSQDIsListed(t *testing.T) {
	run(t, func(w *world) {
		w.failAt("read", fault{delay: time.Hour})
		n := w.startNSQD("n", "t")
		time.Sleep(maxHidden)
		w.wantListed("t", n)
		time.Sleep(3 * time.Second)
		n.wantBacklog("t", allChannels...)
	})
}

func TestUnpauseIsRetriedUntilItSucceeds(t *testing.T) {
	run(t, func(w *world) {
		w.setFaults(func(r request) fault { return fault{drop: r.kind == "unpause"} })
		n := w.startNSQD("n", "t")
		time.Sleep(time.Minute)
		w.do(w.electLocked)
		time.Sleep(time.Minute)
		w.view(func(v *store.View) {
			if repairs := v.Repairs(); len(repairs) != 1 || !repairs[0].Pausing || repairs[0].Hidden {
				t.Errorf("repairs: %+v", repairs)
			}
		})
		w.setFaults(func(request) fault { return fault{} })
		time.Sleep(2 * time.Second)
		n.wantBacklog("t", allChannels...)
		time.Sleep(10 * time.Second)
		w.wantResult(registry.RepairDone)
	})
}

// The repair is old by then, but one failure is still no reason to give the backlog to only some channels.
func TestFailedCreateIsRetriedAfterTheNSQDWasAway(t *testing.T) {
	run(t, func(w *world) {
		pending := []fault{{after: restartNSQD(20 * time.Second)}, {}, {drop: true}}
		w.setFaults(func(r request) (f fault) {
			if r.kind == "create" && len(pending) > 0 {
				f, pending = pending[0], pending[1:]
			}
			return f
		})
		n := w.startNSQD("n", "t")
		time.Sleep(time.Minute)
		n.wantBacklog("t", allChannels...)
	})
}

func TestRepairThatAConsumerHasOvertakenIsNotReportedAsDone(t *testing.T) {
	run(t, func(w *world) {
		w.failAt("commit", fault{after: func(w *world) {
			replaceLeader(true, time.Second)(w)
			w.nsqds["n"].createChannelLocked(registry.Name{Topic: "t", Channel: "a"})
		}})
		n := w.startNSQD("n", "t")
		time.Sleep(time.Minute)
		n.wantMessages("t", map[string]int{"a": backlog, "b": 0, "c": 0})
		w.wantResult(registry.RepairFailed)
	})
}

// leader.CreateChannel fails the test if it is called for a deleted channel.
func TestDeletedChannelIsNotCreated(t *testing.T) {
	for _, kind := range []string{"locate", "read", "commit", "pause", "create"} {
		run(t, func(w *world) {
			w.failAt(kind, fault{after: func(w *world) {
				w.applyLocked(func(c *store.Change) { c.DeleteChannel("t", "b") })
			}})
			n := w.startNSQD("n", "t")
			time.Sleep(time.Minute)
			n.wantBacklog("t", "a", "c")
		})
		run(t, func(w *world) {
			w.failAt(kind, fault{after: func(w *world) { w.applyLocked(func(c *store.Change) { c.DeleteTopic("t") }) }})
			w.startNSQD("n", "t")
			time.Sleep(time.Minute)
		})
	}
}

func TestNSQDWithManyTopicsDoesNotDelayAnother(t *testing.T) {
	topics := make([]string, 200)
	for i := range topics {
		topics[i] = fmt.Sprint("many", i)
	}
	run(t, func(w *world) {
		w.setFaults(func(r request) fault { return map[string]fault{"large": {delay: 50 * time.Millisecond}}[r.host] })
		large, small := w.startNSQD("large", topics...), w.startNSQD("small", "t")
		time.Sleep(500 * time.Millisecond)
		small.wantBacklog("t", allChannels...)
		time.Sleep(time.Minute)
		for _, topic := range topics {
			large.wantBacklog(topic, allChannels...)
		}
	})
}
