package repair_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func (w *world) useDefaults() {
	w.do(func() { w.byDefault = true })
	w.setFlag(false)
}

func (w *world) countListed(n *nsqd, topics []string) (listed int) {
	w.do(func() {
		for _, topic := range topics {
			if _, hidden := w.hiddenSince[[2]string{n.host, topic}]; !hidden {
				listed++
			}
		}
	})
	return listed
}

func numberedTopics(n int) (topics []string) {
	for i := range n {
		topics = append(topics, fmt.Sprint("t", i))
	}
	return topics
}

func TestStartingNSQDGetsItsChannelsByDefault(t *testing.T) {
	for name, tt := range map[string]struct {
		depth  int
		uptime time.Duration
	}{
		"at once":             {depth: backlog},
		"after a failed dial": {depth: backlog, uptime: 59 * time.Second},
		"a fast publisher":    {depth: 1 << 40},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.useDefaults()
				n := w.startNSQD("n", "t")
				w.do(func() { n.consumers, n.topics["t"].depth, n.started = true, tt.depth, n.started.Add(-tt.uptime) })
				time.Sleep(time.Minute)
				n.wantMessages("t", map[string]int{"a": tt.depth, "b": tt.depth, "c": tt.depth})
			})
		})
	}
}

func TestDefaultRepairSoonListsAnNSQDThatIsOutOfReach(t *testing.T) {
	hangs, refused := fault{delay: time.Hour}, fault{loseResponse: true}
	for name, tt := range map[string]struct {
		faults         map[string]fault // The key is the kind of request.
		repairChannels bool
		wantListed     int
	}{
		"no response":           {faults: map[string]fault{"locate": hangs}, wantListed: 1},
		"refused":               {faults: map[string]fault{"locate": refused}, wantListed: 1},
		"a slow later request":  {faults: map[string]fault{"read": hangs}},
		"with -repair-channels": {faults: map[string]fault{"locate": hangs}, repairChannels: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				if !tt.repairChannels {
					w.useDefaults()
				}
				w.setFaults(func(r request) fault { return tt.faults[r.kind] })
				n := w.startNSQD("n", "t")
				time.Sleep(450 * time.Millisecond)
				if w.countListed(n, []string{"t"}) != 0 {
					t.Error("lookups return the nsqd before it has had time to respond")
				}
				time.Sleep(450 * time.Millisecond)
				if got := w.countListed(n, []string{"t"}); got != tt.wantListed {
					t.Errorf("lookups return %d nsqds, want %d", got, tt.wantListed)
				}
				w.setFaults(func(request) fault { return fault{} })
				time.Sleep(time.Minute)
				n.wantBacklog("t", allChannels...) // No consumer has come, so the next attempt is in time.
			})
		})
	}
}

// restartWithGap starts an nsqd whose topic is empty, so that its gap stays open. A minute later the nsqd restarts, and
// a publisher has filled the topic. earlier applies to the first process's locate requests, and now to the second's.
func (w *world) restartWithGap(earlier fault, now ...fault) *nsqd {
	w.useDefaults()
	w.setFaults(func(r request) fault { return map[string]fault{"locate": earlier}[r.kind] })
	n := w.startNSQD("n", "t")
	w.do(func() { n.topics["t"].depth = 0 })
	time.Sleep(time.Minute)
	w.setFaults(func(r request) (f fault) {
		if r.kind == "locate" && len(now) > 0 {
			f, now = now[0], now[1:]
		}
		return f
	})
	w.do(func() {
		n.stopLocked()
		n.topics["t"].depth = backlog
		n.startLocked()
	})
	return n
}

func TestRestartedNSQDGetsItsOwnTimeToRespond(t *testing.T) {
	for name, tt := range map[string]struct{ earlier, now fault }{
		"silent, then slow":         {earlier: fault{delay: time.Hour}, now: fault{delay: 300 * time.Millisecond}},
		"responsive, then an error": {now: fault{drop: true}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				n := w.restartWithGap(tt.earlier, tt.now)
				w.do(func() { n.consumers = true })
				time.Sleep(time.Minute)
				n.wantBacklog("t", allChannels...)
			})
		})
	}
}

func TestEarlierResponseDoesNotHideASilentNSQDForLonger(t *testing.T) {
	run(t, func(w *world) {
		n := w.restartWithGap(fault{}, fault{delay: time.Hour})
		time.Sleep(700 * time.Millisecond)
		if w.countListed(n, []string{"t"}) != 1 {
			t.Error("lookups still omit the nsqd")
		}
		time.Sleep(time.Minute)
	})
}

// Lookups wait for the repair, which delays their consumers on all other nsqds.
func TestDefaultRepairBeginsAtOnce(t *testing.T) {
	run(t, func(w *world) {
		w.useDefaults()
		time.Sleep(time.Second)
		w.startNSQD("n", "t")
		synctest.Wait()
		w.wantRequests(1, "locate")
		time.Sleep(time.Second)
	})
}

func TestNothingElseIsRepairedByDefault(t *testing.T) {
	for name, change := range map[string]func(*nsqd){
		"running for a minute":    func(n *nsqd) { n.started = n.started.Add(-time.Minute) },
		"unknown start":           func(n *nsqd) { n.started = time.Time{} },
		"no message waits":        func(n *nsqd) { n.topics["t"].depth = 0 },
		"one earlier message":     func(n *nsqd) { n.topics["t"].earlier = 1 },
		"a channel for each host": func(n *nsqd) { n.w.addOwnersLocked("a", "b") },
		"it has a channel": func(n *nsqd) {
			n.topics["t"].channels["own"] = 0
			n.w.applyLocked(func(c *store.Change) { c.RequireChannel("t", "d") })
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.useDefaults()
				n := w.startNSQD("n", "t")
				w.do(func() { change(n) })
				time.Sleep(400 * time.Millisecond)
				if w.countListed(n, []string{"t"}) != 1 {
					t.Error("lookups still omit the nsqd")
				}
				time.Sleep(time.Hour)
				if reads := w.count("read"); reads > 2 {
					t.Errorf("%d reads, want no retry", reads)
				}
				w.wantRequests(0, "pause", "create", "unpause")
				w.view(func(v *store.View) {
					if tasks := v.RepairTasks(); len(tasks) != 1 || tasks[0].Failure != "" {
						t.Errorf("the tasks are %+v, want a gap without a failure", tasks)
					}
				})
				w.do(func() {
					if w.warnings.Load() > 0 || len(w.results) > 0 {
						t.Errorf("%d warnings and the results %v, want none", w.warnings.Load(), w.results)
					}
				})
			})
		})
	}
}

// addOwnersLocked registers each of the channels of topic t for another nsqd.
func (w *world) addOwnersLocked(channels ...string) {
	w.applyLocked(func(c *store.Change) {
		for i, channel := range channels {
			owner := registry.ProducerInfo{BroadcastAddress: fmt.Sprint("owner", i), TCPPort: 4150}
			session := registry.SessionID{Node: peer, Epoch: 1, Seq: 1}
			c.OpenSession(session, owner)
			c.Register(session, owner.ID(), "t", channel)
		}
	})
}

func TestOnlyTheDefaultRepairOfPerHostChannelsIsDeclined(t *testing.T) {
	for name, tt := range map[string]struct {
		owners         []string
		after          time.Duration
		repairChannels bool
	}{
		"one nsqd has channels": {owners: []string{"a"}},
		"a channel is shared":   {owners: []string{"a", "a", "b"}},
		"with -repair-channels": {owners: []string{"a", "b"}, repairChannels: true},
		"the repair has begun":  {owners: []string{"a", "b"}, after: 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				if !tt.repairChannels {
					w.useDefaults()
				}
				w.setFaults(func(r request) fault { return fault{drop: r.kind == "create"} })
				n := w.startNSQD("n", "t")
				time.Sleep(tt.after)
				w.do(func() { w.addOwnersLocked(tt.owners...) })
				w.setFaults(func(request) fault { return fault{} })
				time.Sleep(time.Minute)
				n.wantBacklog("t", allChannels...)
			})
		})
	}
}

func TestUptimeCountsUntilTheRequestHoweverOldTheGapIs(t *testing.T) {
	run(t, func(w *world) {
		w.setFlag(false)
		n := w.startNSQD("n", "t")
		time.Sleep(time.Hour)
		w.do(func() {
			w.applyLocked(func(c *store.Change) { c.RegisterAndRepair(n.session, n.info().ID(), "t") })
		})
		time.Sleep(time.Minute)
		w.wantRequests(1, "commit") // The leader has declined.
		w.wantRequests(0, "pause", "create", "unpause")
	})
}

func TestNextLeaderFinishesADefaultRepairHoweverLate(t *testing.T) {
	run(t, func(w *world) {
		w.useDefaults()
		w.failAt("create", fault{after: replaceLeader(true, time.Hour)})
		n := w.startNSQD("n", "t")
		time.Sleep(2 * time.Hour)
		n.wantBacklog("t", allChannels...)
	})
}

// The world checks the number of connections.
func TestBatchesOfAnNSQDShareItsConnections(t *testing.T) {
	run(t, func(w *world) {
		topics := numberedTopics(200)
		w.setFaults(func(r request) fault {
			return fault{responseDelay: map[string]time.Duration{"pause": time.Second}[r.kind]}
		})
		w.startNSQD("other", topics...)
		n := w.startNSQD("n")
		w.do(func() { n.consumers = true })
		for _, name := range topics {
			time.Sleep(5 * time.Millisecond)
			w.do(func() {
				n.topics[name] = &topic{depth: backlog, channels: map[string]int{}}
				w.applyLocked(func(c *store.Change) { c.RegisterAndRepair(n.session, n.info().ID(), name) })
			})
		}
		time.Sleep(time.Minute)
		for _, name := range topics {
			n.wantBacklog(name, allChannels...)
		}
	})
}

func TestHowLongAnNSQDWithManyTopicsIsHidden(t *testing.T) {
	hangs := fault{delay: time.Hour}
	for name, tt := range map[string]struct {
		faults         map[string]fault
		atLeast, below time.Duration
	}{
		"port is silent": {map[string]fault{"locate": hangs}, time.Second, maxHidden},
		"reads hang":     {map[string]fault{"read": hangs}, time.Second, maxHidden},
		"disk is slow":   {map[string]fault{"pause": {delay: 2 * time.Second}}, 29 * time.Second, maxHiddenInQueue},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				topics := numberedTopics(600)
				w.setFaults(func(r request) fault { return tt.faults[r.kind] })
				n := w.startNSQD("n", topics...)
				if time.Sleep(tt.atLeast); w.countListed(n, topics) == len(topics) {
					t.Errorf("all topics are listed after %v", tt.atLeast)
				}
				if time.Sleep(tt.below - tt.atLeast); w.countListed(n, topics) < len(topics) {
					t.Errorf("only %d topics are listed after %v", w.countListed(n, topics), tt.below)
				}
				w.setFaults(func(request) fault { return fault{} })
				time.Sleep(time.Minute)
			})
		})
	}
}
