package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestLeaderConfirmsADeletionOnlyIfTheNSQDStaysConnected(t *testing.T) {
	t.Parallel()
	p := startWithDuties(t, func(c *duty.Config) { c.DeletionDelay = 20 * time.Millisecond })
	p.waitFormat()
	// unregister has an nsqd give up its only topic, and returns the command that disconnects it.
	unregister := func(host string, seq uint64, disconnect bool) registry.Command {
		info := registry.ProducerInfo{BroadcastAddress: host, TCPPort: 4150, HTTPPort: 4151}
		session := registry.SessionID{Node: p.ID(), Epoch: p.Epoch(), Seq: seq}
		register := registry.Register{Session: session, Producer: info.ID(), Topic: host}
		closing := registry.CloseSession{Session: session, Producer: info.ID()}
		commands := []registry.Command{
			registry.OpenSession{Session: session, Producer: info}, register, registry.Unregister(register),
		}
		if disconnect {
			commands = append(commands, closing)
		}
		p.propose(commands...)
		return closing
	}
	unregister("stops", 1, true)
	disconnect := unregister("deletes", 2, false)
	testutil.Eventually(t, func() error {
		return p.View(func(v *store.View) error {
			if past := v.Past(); len(past) == 0 || past[0].Kind != registry.TopicWithdrawn {
				return fmt.Errorf("not confirmed: %+v", past)
			}
			return nil
		})
	})
	p.propose(disconnect)
	testutil.Eventually(t, func() error {
		if s := p.status(); s.Counts.Producers != 0 || s.LostTopics != 1 || s.Lost[0].NSQD != "stops:4150" {
			return fmt.Errorf("%d nsqds, lost topics %+v", s.Counts.Producers, s.Lost)
		}
		return nil
	})
}
