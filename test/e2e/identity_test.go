package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/test/lab"
)

// In these tests an address does not identify an nsqd. Once the faults have ended, no running nsqd may have a topic
// that lookupd paused, unless the check names it. An operator's pause stays, no nsqd gets a write that was meant for
// another, and every channel gets every message if the nsqd can be identified.

var balancerModes = []string{"tcp", "http"}

// All nsqds have the balancer's source address, where any of them responds sooner than at its announced address.
func TestRepairBypassesABalancer(t *testing.T) {
	haproxyPath(t)
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		for _, mode := range balancerModes {
			t.Run(mode, func(t *testing.T) { testBypass(t, f, mode) })
		}
		f.waitHealthy(t)
	})
}

func testBypass(t *testing.T, f *repairFleet, mode string) {
	b := f.startBalancer(t, mode, lab.OwnAddress)
	topics := f.openGaps(t, b, mode)
	// The second nsqd needs no repair of this topic, so any write for it there was meant for the first.
	lacking, holding, held := b.NSQDs[0], b.NSQDs[1], mode+"-held"
	publishBacklogTo(t, lacking, held)
	f.waitListed(t, held, lacking)
	publishBacklogTo(t, holding, held)
	must(t, holding.Post(t.Context(), "/topic/pause?topic="+held, ""))
	createByHand(t, holding, held, repairedChannels...)
	f.waitListed(t, held, b.NSQDs...)
	f.createChannels(t, held)

	var misdirected []lab.Write
	eventually(t, func(ctx context.Context) error {
		errs := []error{hasTopic(ctx, lacking, held, topicState{channels: repairedChannels})}
		for _, d := range b.NSQDs {
			for _, topic := range topics {
				errs = append(errs, hasTopic(ctx, d, topic, topicState{channels: repairedChannels}))
			}
			writes, err := d.Writes()
			must(t, err)
			for _, w := range writes {
				if w.Source == b.Address || d == holding && strings.Contains(w.URI, held) {
					misdirected = append(misdirected, w)
				}
			}
		}
		if len(misdirected) > 0 {
			t.Fatalf("these writes came through the balancer, or were meant for another nsqd: %v", misdirected)
		}
		return errors.Join(errs...)
	})
	must(t, hasTopic(t.Context(), holding, held, topicState{paused: true, channels: repairedChannels}))
	if noWrites(lacking) == nil {
		t.Error("the nsqd's log shows no repair, so it would not show a wrong write either")
	}
}

// openGaps gives a balancer's nsqds topics with waiting messages, and then creates their channels in lookupd. There are
// several, so that a repair that takes the balancer for the nsqd is sure to meet the right one in some /info response.
func (f *repairFleet) openGaps(t *testing.T, b *lab.Balancer, prefix string) (topics []string) {
	t.Helper()
	for i := range 6 {
		topics = append(topics, fmt.Sprint(prefix, i))
		for _, d := range b.NSQDs {
			publishBacklogTo(t, d, topics[i])
		}
	}
	for _, topic := range topics {
		f.waitListed(t, topic, b.NSQDs...)
		f.createChannels(t, topic)
	}
	return topics
}

// The balancer is the only way to the nsqds' HTTP ports, so any write could reach the wrong one.
func TestRepairWritesNothingThroughABalancer(t *testing.T) {
	haproxyPath(t)
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		type setup struct {
			name     string
			balancer *lab.Balancer
			topics   []string
		}
		var setups []setup
		for _, mode := range balancerModes {
			for _, route := range []lab.Route{lab.SharedAddress, lab.ClosedAddress, lab.AliasAddress} {
				b := f.startBalancer(t, mode, route)
				topics := f.openGaps(t, b, fmt.Sprintf("orders%d-", len(setups)))
				setups = append(setups, setup{fmt.Sprint(mode, "/", route), b, topics})
			}
		}
		quietUntil := time.Now().Add(watchPeriod)
		for _, s := range setups {
			t.Run(s.name, func(t *testing.T) {
				nsqds := s.balancer.NSQDs
				stays(t, quietUntil, func(context.Context) error { return noWrites(nsqds...) })
				for _, d := range nsqds {
					eventually(t, func(ctx context.Context) error {
						must(t, noWrites(nsqds...))
						_, err := f.named(ctx, d, "coverage", "gaps")
						return err
					})
				}
				for _, topic := range s.topics {
					f.waitListed(t, topic, nsqds...)
				}
				must(t, noWrites(nsqds...))
			})
		}
	})
}

// The hosts have different delays, so that some clones respond sooner than their originals, and others later.
func TestCloneDoesNotHideAnNSQD(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		var originals, clones []*lab.NSQD
		for range 4 {
			d := f.startNSQD(t)
			createByHand(t, d, "orders", repairedChannels...)
			f.connect(t, d)
			originals = append(originals, d)
		}
		f.waitSessions(t, len(originals)*len(f.cluster.Peers))
		f.waitHealthy(t)
		time.Sleep(time.Second) // A clone must have a later start time, which nsqd reports in seconds.
		for i, d := range originals {
			clone, err := f.Clone(d)
			must(t, err)
			must(t, lab.Start(t.Context(), clone))
			if i%2 == 1 { // This topic lacks channels, but the announced address leads to the original.
				publishBacklogTo(t, clone, "orders")
			}
			clones = append(clones, clone)
		}
		listed := func(ctx context.Context) error { return f.lists(ctx, "orders", originals...) }
		for _, clone := range clones {
			f.connect(t, clone)
			must(t, listed(t.Context()))
		}
		stays(t, time.Now().Add(watchPeriod), listed)
		for _, clone := range clones { // This shows that the clones have been connected.
			createByHand(t, clone, clone.Name())
			f.waitListed(t, clone.Name(), clone)
		}

		for _, clone := range clones {
			must(t, clone.Stop(patience))
			must(t, listed(t.Context()))
		}
		stays(t, time.Now().Add(watchPeriod), listed)
		must(t, noWrites(originals...))
		for _, d := range originals {
			publishBacklogTo(t, d, "orders")
			waitComplete(t, d, "orders")
		}
	})
}

func TestRepairFollowsSwappedAddresses(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		other := f.startNSQD(t)
		publishBacklogTo(t, other, "orders")
		must(t, other.Post(t.Context(), "/topic/pause?topic=orders", ""))
		createByHand(t, other, "orders", repairedChannels...)
		must(t, other.Stop(patience))
		untouched := func(ctx context.Context) error {
			state := topicState{paused: true, channels: repairedChannels}
			return errors.Join(noWrites(other), hasTopic(ctx, other, "orders", state))
		}

		first := f.pauseInRepair(t)
		must(t, f.Swap(first, other))
		f.world.start(other)
		f.connect(t, other)
		f.waitListed(t, "orders", other)
		stays(t, time.Now().Add(watchPeriod), untouched)

		f.world.start(first)
		f.connect(t, first)
		waitComplete(t, first, "orders")
		f.waitListed(t, "orders", first, other)
		f.waitHealthy(t)
		must(t, untouched(t.Context()))
	})
}

// The session of a stopped peer lasts for at least 5 s, and says that the nsqd at this address has all channels.
func TestRepairOfAReplacementWithAnEmptyDisk(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		old := f.startNSQD(t)
		createByHand(t, old, "orders", repairedChannels...)
		f.connect(t, old)
		f.waitSessions(t, len(f.cluster.Peers))
		f.waitHealthy(t)
		stopped := follower(t, f.cluster)
		must(t, stopped.Stop(patience))
		must(t, old.Stop(patience))

		replacement, err := f.Replace(old, lab.EmptyDisk)
		must(t, err)
		f.world.start(replacement)
		publishBacklogTo(t, replacement, "orders")
		f.connect(t, replacement)
		connected := time.Now()
		eventually(t, func(ctx context.Context) error {
			topics, err := replacement.Topics(ctx)
			if topic := topics["orders"]; err == nil && !topic.Paused && len(topic.Channels) < len(repairedChannels) {
				return fmt.Errorf("a consumer could take the waiting messages: %+v", topic)
			}
			return err
		})
		// Lookups omit the nsqd for no longer than this.
		checkDeadline(t, "pausing the topic", time.Since(connected), 2*time.Second)
		waitComplete(t, replacement, "orders")
		f.waitListed(t, "orders", replacement)
	})
}

// lookupd cannot tell a recreated container from another host whose operator has paused the topic.
func TestCheckNamesThePauseOfARecreatedContainer(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		recreated, err := f.Replace(f.pauseInRepair(t), lab.SameDisk)
		must(t, err)
		f.world.start(recreated)
		f.connect(t, recreated)

		var command string
		eventually(t, func(ctx context.Context) error {
			topics, err := recreated.Topics(ctx)
			if err != nil {
				return err
			}
			if !topics["orders"].Paused {
				t.Fatal("lookupd has unpaused the topic under another host name")
			}
			findings, err := f.named(ctx, recreated, "pauses")
			if err != nil {
				return err
			}
			i := slices.IndexFunc(findings, func(f api.Finding) bool { return strings.Contains(f.Command, "unpause") })
			if i < 0 {
				return fmt.Errorf("no finding has a command that unpauses the topic: %s", mustJSON(findings))
			}
			command = findings[i].Command
			return nil
		})
		f.world.mustShell(command)
		waitComplete(t, recreated, "orders")
		f.pruneAsAdvised(t, "--older-than")
		f.waitHealthy(t)
		f.waitListed(t, "orders", recreated)
	})
}

// Each host has its own reader. The one on the second host is not running yet, so the messages there must wait.
func TestReconnectIsNoRestart(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		first, second := f.startNSQD(t), f.startNSQD(t)
		for _, d := range []*lab.NSQD{first, second} {
			publishBacklogTo(t, d, "logs")
			f.connect(t, d)
		}
		sessions := len(f.cluster.Peers)
		f.waitSessions(t, 2*sessions)
		f.waitListed(t, "logs", first, second)
		f.waitHealthy(t)
		var channels []string
		subscribe := func(channel string) {
			createByHand(t, first, "logs", channel)
			channels = append(channels, channel)
			eventually(t, func(ctx context.Context) error {
				response, err := lookupTopic(ctx, f.cluster.Peers[0], "logs")
				if err == nil && !slices.Contains(response.Channels, channel) {
					return fmt.Errorf("lookupd has the channels %v, but not %s", response.Channels, channel)
				}
				return err
			})
		}

		subscribe("before")
		must(t, second.SetLookupds(t.Context()))
		f.waitSessions(t, sessions)
		f.waitListed(t, "logs", first)
		subscribe("meanwhile")
		f.connect(t, second)
		f.waitSessions(t, 2*sessions)
		f.waitListed(t, "logs", first, second)
		stays(t, time.Now().Add(watchPeriod), func(ctx context.Context) error {
			return errors.Join(noWrites(second), hasTopic(ctx, second, "logs", topicState{}))
		})
		f.waitHealthy(t)

		must(t, second.Stop(patience))
		f.world.start(second)
		f.connect(t, second)
		eventually(t, func(ctx context.Context) error {
			return hasTopic(ctx, second, "logs", topicState{channels: channels})
		})
		f.waitHealthy(t)
	})
}
