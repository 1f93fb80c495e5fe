package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestLateProbeDoesNotChangeANewerDrain(t *testing.T) {
	t.Parallel()
	probes := make(chan chan bool) // Each probe sends a channel, on which it waits for its result.
	p := startWithDuties(t, func(c *duty.Config) {
		c.DrainInterval = 10 * time.Millisecond
		c.EmptyProbe = func(registry.ProducerInfo) func(context.Context) (bool, error) {
			return func(ctx context.Context) (bool, error) {
				result := make(chan bool, 1)
				for next := probes; ; {
					select {
					case next <- result:
						next = nil
					case empty := <-result:
						return empty, nil
					case <-ctx.Done():
						return false, ctx.Err()
					}
				}
			}
		}
	})
	p.waitFormat()
	info := registry.ProducerInfo{BroadcastAddress: "nsqd", TCPPort: 4150, HTTPPort: 4151}
	drain := func(on bool) registry.Command {
		return registry.Asked{Command: registry.SetDrain{Producer: info.ID(), On: on}, By: "10.0.0.1"}
	}
	session := registry.SessionID{Node: p.ID(), Epoch: p.Epoch(), Seq: 1}
	p.propose(registry.OpenSession{Session: session, Producer: info}, drain(true))
	<-probes <- true // This finishes the drain.

	late := <-probes
	p.propose(drain(false), drain(true))
	late <- false // This would start the finished drain again.
	<-probes
	err := p.View(func(v *store.View) error {
		for _, e := range v.Past() {
			if e.Kind == registry.NSQDUndrained && e.By == "" {
				t.Errorf("the leader has ended the operator's new drain at index %d", e.Last)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
