package duty

import (
	"context"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/repair"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// awayRetention is how long the registry remembers that a disconnected nsqd had a topic without channels. Every
	// nsqd that an autoscaler removes can leave such rows, so they must not depend on an operator.
	awayRetention = 24 * time.Hour
	awayInterval  = time.Hour
)

// expireAway forgets the topics of nsqds that have been away for long, until ctx is done. It spares those with a pause,
// a gap or an opt-out, which matter however late the nsqd returns.
func expireAway(ctx context.Context, cfg Config) {
	periodic.Run(ctx, awayInterval, func(ctx context.Context) {
		var expired []registry.Command
		_ = cfg.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
			index, _ := v.Applied()
			for _, l := range v.Leftovers() {
				if !l.Gap && l.OptOuts == 0 && time.Since(time.UnixMilli(l.LeftAt)) >= awayRetention {
					expired = append(expired, registry.Forget{Topic: l.Topic, Producer: l.NSQD, ListedAt: index})
				}
			}
			return nil
		})
		for part := range slices.Chunk(expired, repair.MaxProposal) {
			if _, _, err := cfg.Cluster.Propose(ctx, part...); err != nil {
				cfg.Log.Warn("cannot forget the topics of departed nsqds yet, trying again", "err", err)
				return
			}
		}
	})
}
