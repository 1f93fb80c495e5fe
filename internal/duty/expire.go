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
	awayRetention  = 24 * time.Hour
	expiryInterval = time.Hour
)

// expire removes what the registry keeps only for a time, until ctx is done.
func expire(ctx context.Context, cfg Config) {
	periodic.Run(ctx, expiryInterval, func(ctx context.Context) {
		var expired []registry.Command
		_ = cfg.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
			expired = slices.Concat(expiredAway(v), expiredTopics(v))
			return nil
		})
		for part := range slices.Chunk(expired, repair.MaxProposal) {
			if _, _, err := cfg.Cluster.Propose(ctx, part...); err != nil {
				cfg.Log.Warn("cannot forget departed nsqds and deleted ephemeral topics yet, trying again", "err", err)
				return
			}
		}
	})
}

// expiredAway returns the commands that forget the topics of nsqds that have been away for long. It spares those with a
// pause, a gap or an opt-out, which matter however late the nsqd returns.
func expiredAway(v *store.View) (expired []registry.Command) {
	index, _ := v.Applied()
	for _, l := range v.Leftovers() {
		if !l.Gap && l.OptOuts == 0 && time.Since(time.UnixMilli(l.LeftAt)) >= awayRetention {
			expired = append(expired, registry.Forget{Topic: l.Topic, Producer: l.NSQD, ListedAt: index})
		}
	}
	return expired
}
