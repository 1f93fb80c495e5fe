package duty

import (
	"context"

	"github.com/lookupd/lookupd/internal/repair"
	"github.com/lookupd/lookupd/registry"
)

// renewUnindexed sets the drain marks again that build a316488 stored without a log index, so that they are identical
// on all peers. Every peer does so for its own state, because only some may have restored such a mark from a snapshot.
// After an error, the next check retries.
func (d *drainer) renewUnindexed(ctx context.Context) {
	if len(d.unindexed) == 0 {
		return
	}
	var again []registry.Command
	for _, id := range d.unindexed {
		again = append(again, registry.SetDrain{Producer: id}, registry.SetDrain{Producer: id, On: true})
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout) // A late retry could undo a cancellation of the drain.
	defer cancel()
	if _, _, err := d.cfg.Cluster.Propose(ctx, again[:min(len(again), repair.MaxProposal)]...); err != nil {
		d.cfg.Log.Warn("cannot migrate the drains of an earlier release yet", "err", err)
	}
}
