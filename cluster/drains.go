package cluster

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const defaultDrainInterval = 5 * time.Second

// finishDrains probes the draining nsqds, and hides each from lookups once it is empty. The probes
// are local to this term of leadership, so a new leader observes each nsqd afresh.
func (d *duties) finishDrains(ctx context.Context) {
	type target struct {
		finish registry.FinishDrain
		nsqd   registry.ProducerInfo
	}
	type probeSet map[target]func(context.Context) (bool, error)
	newProbe := d.cfg.EmptyProbe
	if newProbe == nil {
		newProbe = nsqapi.New(nil).EmptyProbe
	}
	probes, throttle := probeSet{}, logring.NewThrottle(d.log)
	periodic.Run(ctx, cmp.Or(d.cfg.DrainInterval, defaultDrainInterval), func(ctx context.Context) {
		previous := probes
		probes = probeSet{}
		err := d.fsm.View(func(v *store.View) error {
			for _, finish := range v.Drains() {
				if info, _, found := v.Producer(finish.Producer); found {
					t := target{finish, info}
					if probes[t] = previous[t]; probes[t] == nil {
						probes[t] = newProbe(info)
					}
				}
			}
			return nil
		})
		if err != nil {
			d.log.Error("cannot read which nsqds are being drained, trying again", "err", err)
			return
		}
		var wg sync.WaitGroup // One hanging nsqd must not delay the others.
		for t, probe := range probes {
			wg.Go(func() {
				id := t.finish.Producer
				switch empty, err := probe(ctx); {
				case err != nil:
					throttle.WarnOnce(string(id), "cannot tell whether a draining nsqd is empty", "nsqd", id, "err",
						err)
				case empty && d.waitsForUpgrade(ctx):
					throttle.WarnOnce("upgrade",
						"an nsqd is empty, but lookups return it until all peers have this release", "nsqd", id)
				case empty:
					if _, _, err := d.proposer.Propose(ctx, t.finish); err != nil {
						d.log.Warn("nsqd is drained, but lookups still return it: trying again", "nsqd", id, "err", err)
						return
					}
					d.log.Info("nsqd is drained: lookups leave it out", "nsqd", id)
				}
			})
		}
		wg.Wait()
	})
}
