package duty_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func (p *peer) lead() (stop func()) {
	return p.start(func(ctx context.Context) { duty.New(p.cfg).Lead(ctx, 1) })
}

func (p *peer) tombstone(topic string) {
	p.commit(registry.Tombstone{Topic: topic, Node: nsqd.HTTPAddress()})
}

func (p *peer) expectTombstones(d time.Duration, want int) {
	p.t.Helper()
	if got := after(p, d, (*store.View).Tombstones); len(got) != want {
		p.t.Fatalf("%d tombstones after %v, want %d", len(got), d, want)
	}
}

func TestTombstoneExpiresSoonAfterItsLifetime(t *testing.T) {
	// A tombstone may last 2% longer, but at least 10 ms and at most 500 ms.
	for lifetime, margin := range map[time.Duration]time.Duration{
		100 * time.Millisecond: 10 * time.Millisecond,
		5 * time.Second:        100 * time.Millisecond,
		45 * time.Second:       500 * time.Millisecond,
	} {
		run(t, func(p *peer) {
			p.cfg.TombstoneLifetime = lifetime
			p.connect(nsqd)
			p.tombstone("orders")
			p.lead()
			p.expectTombstones(lifetime+margin-1, 1)
			p.expectTombstones(1, 0)
		})
	}
}

func TestTombstoneLifetimeRestarts(t *testing.T) {
	run(t, func(p *peer) {
		p.connect(nsqd)
		p.tombstone("orders")
		stop := p.lead()
		p.expectTombstones(44*time.Second, 1)
		p.tombstone("orders") // The operator renews it.
		p.expectTombstones(44*time.Second, 1)
		stop()
		p.lead() // A new term begins.
		p.expectTombstones(45*time.Second, 1)
		p.expectTombstones(time.Second, 0)
	})
}

func TestExpiryIsRetriedAndSplitIntoProposals(t *testing.T) {
	run(t, func(p *peer) {
		const topics = 300
		register := p.connect(nsqd)
		var commands []registry.Command
		for i := range topics {
			register.Topic = fmt.Sprint("t", i)
			commands = append(commands, register, registry.Tombstone{Topic: register.Topic, Node: nsqd.HTTPAddress()})
		}
		p.commit(commands...)
		p.failsCommits.Store(true)
		p.lead()
		p.expectTombstones(45500*time.Millisecond, topics)
		p.expectLog("cannot remove expired tombstones yet")
		p.failsCommits.Store(false)
		p.expectTombstones(500*time.Millisecond, 0)
		p.expectLog()
	})
}

func TestDeletionIsConfirmedOnlyIfTheNSQDStaysConnected(t *testing.T) {
	for connectedFor, wantLost := range map[time.Duration]int{10 * time.Second: 1, 10200 * time.Millisecond: 0} {
		run(t, func(p *peer) {
			register := p.connect(nsqd)
			p.commit(registry.Unregister(register))
			p.lead()
			after(p, connectedFor, (*store.View).LostTopics)
			p.disconnect(register)
			if lost := after(p, time.Minute, (*store.View).LostTopics); len(lost) != wantLost {
				p.t.Errorf("connected for %v: the lost topics are %+v, want %d", connectedFor, lost, wantLost)
			}
		})
	}
}

func TestIdleLeaderReadsTheRegistryOnlyHourly(t *testing.T) {
	run(t, func(p *peer) {
		p.disconnect(p.connect(nsqd))
		p.lead()
		time.Sleep(time.Minute)
		before := p.views.Load()
		time.Sleep(50 * time.Minute)
		if got := p.views.Load() - before; got != 0 {
			p.t.Errorf("%d reads", got)
		}
	})
}

func TestOnlyTopicsWithoutOtherLeftoversExpire(t *testing.T) {
	run(t, func(p *peer) {
		p.cfg.NSQDs = &readableNSQD{}
		p.lead()
		session := p.connect(nsqd)
		p.unregisterChannels(session, "opted-out")
		time.Sleep(time.Minute)
		p.disconnect(session)
		if got := after(p, 23*time.Hour, (*store.View).Leftovers); len(got) != 2 {
			p.t.Errorf("after 23 hours: %+v", got)
		}
		if got := after(p, 2*time.Hour, (*store.View).Leftovers); len(got) != 1 || got[0].OptOuts != 2 {
			p.t.Errorf("after 25 hours: %+v", got)
		}
	})
}
