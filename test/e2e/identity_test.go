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

// lookupd cannot tell a recreated container from another host whose operator has paused the topic.
func TestCheckNamesThePauseOfARecreatedContainer(t *testing.T) {
	inRepairFleet(t, func(t *testing.T, f *repairFleet) {
		recreated, err := f.Recreate(f.pauseInRepair(t))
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
