package repair_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// leavePaused starts an nsqd that stops for good after the first channel of its repair.
func (w *world) leavePaused(host string) *nsqd {
	w.failAt("create", fault{after: func(w *world) { w.nsqds[host].stopLocked() }})
	n := w.startNSQD(host, "t")
	time.Sleep(time.Second)
	return n
}

func TestSwappedHostsKeepTheirOwnPauses(t *testing.T) {
	run(t, func(w *world) {
		first := w.leavePaused("a.1")
		held := &topic{paused: true, pausedByOperator: true, channels: map[string]int{"a": 0, "b": 0, "c": 0}}
		second := &nsqd{
			w: w, host: "a.1", hostname: "b", topics: map[string]*topic{"t": held},
			session: registry.SessionID{Node: peer, Epoch: 2},
		}
		w.do(func() { w.nsqds["a.1"] = second; second.startLocked() })
		time.Sleep(time.Hour)
		before := w.count("locate")
		if time.Sleep(time.Hour); w.count("locate") != before {
			t.Error("the leader keeps calling the address that another host has")
		}
		w.do(func() { first.host, w.nsqds["a.2"] = "a.2", first; first.startLocked() })
		time.Sleep(10 * time.Second)
		first.wantBacklog("t", allChannels...)
	})
}

func TestTimeEndsOnlyTheRetriesOfADepartedNSQD(t *testing.T) {
	for _, address := range []string{"a.1", "a.2"} {
		t.Run("it returns at "+address, func(t *testing.T) {
			run(t, func(w *world) {
				n := w.leavePaused("a.1")
				time.Sleep(6 * time.Minute)
				calls, views := w.count("locate"), w.views.Load()
				if time.Sleep(30 * 24 * time.Hour); w.count("locate") != calls || w.views.Load() != views {
					t.Errorf("%d more calls and %d more scans", w.count("locate")-calls, w.views.Load()-views)
				}
				w.do(func() {
					w.nsqds["a.1"] = &nsqd{stopped: true}
					n.host, w.nsqds[address] = address, n
					n.startLocked()
				})
				time.Sleep(10 * time.Second)
				n.wantBacklog("t", allChannels...)
			})
		})
	}
}

func TestOnlyARestartGivesATopicTheChannelsOfOtherHosts(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restart: ", restarts), func(t *testing.T) {
			run(t, func(w *world) {
				n, other := w.startNSQD("n"), w.startNSQD("other")
				w.do(func() {
					n.topics["t"] = &topic{depth: backlog, channels: map[string]int{}}
					n.connectLocked()
					n.stopLocked()
					w.applyLocked(func(c *store.Change) {
						c.ReceivedAfter = w.index - 1
						c.Register(other.session, other.info().ID(), "t", "local")
					})
					if n.stopped = false; restarts {
						n.startTime++
					}
					n.connectLocked()
				})
				time.Sleep(time.Minute)
				w.wantListed("t", n)
				if restarts {
					n.wantBacklog("t", "local")
				} else {
					n.wantBacklog("t")
				}
			})
		})
	}
}

// nsqd applies a pause at once, but responds only after an fsync, one at a time.
func TestSlowResponsesDoNotDelayOtherPauses(t *testing.T) {
	run(t, func(w *world) {
		var topics []string
		for i := range 300 {
			topics = append(topics, fmt.Sprint("t", i))
		}
		w.do(func() {
			w.inject = func(r request) fault {
				return fault{responseDelay: map[string]time.Duration{"pause": 2 * time.Second}[r.kind]}
			}
		})
		n := w.startNSQD("n", topics...)
		w.do(func() { n.consumers = true })
		time.Sleep(time.Minute)
		for _, name := range topics {
			n.wantBacklog(name, allChannels...)
		}
	})
}

func TestSlowCommitDoesNotPauseTheHostThatTookTheAddress(t *testing.T) {
	run(t, func(w *world) {
		other := &nsqd{w: w, host: "a.1", hostname: "b", startTime: 9, topics: map[string]*topic{"t": {}}}
		w.failAt("commit", fault{delay: 2 * time.Second, before: func(w *world) { w.nsqds["a.1"] = other }})
		first := w.startNSQD("a.1", "t")
		time.Sleep(time.Minute)
		w.do(func() {
			if other.topics["t"].paused {
				t.Error("the other host's topic is paused")
			}
			w.nsqds["a.1"] = first
		})
		time.Sleep(time.Minute)
	})
}

func TestFollowingADepartedNSQDIsRetriedOnlyAtItsNewAddress(t *testing.T) {
	run(t, func(w *world) {
		w.failAt("create", fault{after: func(w *world) { w.nsqds["a.1"].stopLocked() }})
		n := w.startNSQD("a.1", "t", "u")
		time.Sleep(6 * time.Minute)
		isFirst := true
		w.setFaults(func(r request) fault {
			if r.host == "a.1" {
				t.Errorf("the old address has got a %s request", r.kind)
			}
			f := fault{drop: isFirst && r.kind == "locate"}
			isFirst = isFirst && !f.drop
			return f
		})
		w.do(func() { n.host, w.nsqds["a.2"] = "a.2", n; n.startLocked() })
		time.Sleep(time.Minute)
		n.wantBacklog("t", allChannels...)
		n.wantBacklog("u", allChannels...)
	})
}
