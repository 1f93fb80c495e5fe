package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// askDrainedEvery is how often the leader asks an nsqd that is being drained.
const askDrainedEvery = 5 * time.Second

// finishDrains has lookups leave an nsqd out once it is empty in two looks: nothing is unread,
// no publisher is or may be connected, and nothing was published in between. A new leader looks twice again.
func (d *duties) finishDrains(ctx context.Context) {
	seen := map[registry.FinishDrain]uint64{} // messages ever published to those that were empty
	silent := logring.NewThrottle(d.log)
	periodic.Run(ctx, askDrainedEvery, func(ctx context.Context) {
		addresses := map[registry.FinishDrain]string{}
		err := d.fsm.View(func(v *store.View) error {
			for _, drain := range v.Drains() {
				if info, _, found := v.Producer(drain.Producer); found {
					addresses[drain] = info.HTTPAddress()
				}
			}
			return nil
		})
		if err != nil {
			d.log.Error("cannot read which nsqds are being drained, trying again", "err", err)
			return
		}
		before := seen
		seen = map[registry.FinishDrain]uint64{}
		var mu sync.Mutex          // guards seen
		var running sync.WaitGroup // an nsqd that hangs must not delay the others
		for drain, address := range addresses {
			running.Go(func() {
				stats, err := nsqapi.GetStats(ctx, address, "")
				if err != nil {
					silent.WarnOnce(address, "cannot tell whether a draining nsqd is empty: this peer must reach its HTTP port", "nsqd", drain.Producer, "err", err)
					return
				}
				if stats.Unread() > 0 || len(stats.Producers) > 0 {
					return
				}
				if err := stats.NoMorePublishers(ctx, address); err != nil {
					silent.WarnOnce(address, "a draining nsqd is empty, but a publisher may be connected: once you have moved all, stop the nsqd", "nsqd", drain.Producer, "err", err)
					return
				}
				if d.waitsForUpgrade(ctx) {
					silent.WarnOnce("upgrade", "an nsqd is empty, but lookups return it until all peers have this release", "nsqd", drain.Producer)
					return
				}
				mu.Lock()
				seen[drain] = stats.Messages()
				mu.Unlock()
				if published, known := before[drain]; !known || published != stats.Messages() {
					return
				}
				if _, _, err := d.proposer.Propose(ctx, drain); err != nil {
					d.log.Warn("nsqd is drained, but lookups still return it: trying again", "nsqd", drain.Producer, "err", err)
					return
				}
				d.log.Info("nsqd is drained: lookups leave it out", "nsqd", drain.Producer)
			})
		}
		running.Wait()
	})
}
