package duty

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/repair"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// nsqd sends the same UNREGISTER when a name is deleted there and when it shuts down. The leader confirms a deletion in
// one of two ways. An nsqd that shuts down disconnects soon, so every deletion is confirmed once its session has lasted
// for deletionDelay. Such an nsqd has also closed its HTTP port, so a deletion is confirmed earlier if the same
// process responds and lacks the name. The registry ignores a confirmation once the session has ended.

const (
	// deletionDelay is how long a topic's last nsqd must stay connected after giving it up, for the topic to count as
	// deleted there even after the nsqd has left.
	deletionDelay = 10 * time.Second
	// The registry is scanned after each change, with an interval between these limits that grows with a scan's cost.
	minScanInterval = 50 * time.Millisecond
	maxScanInterval = 250 * time.Millisecond
	// readDelay gives an nsqd that is deleting a whole topic the time to finish.
	readDelay     = 100 * time.Millisecond
	locateTimeout = 3 * time.Second
	maxLocating   = 128
)

// confirmDeletions tells deletions on nsqds from shutdowns, until ctx is done.
func confirmDeletions(ctx context.Context, cfg Config, nsqds *directory) {
	var wg sync.WaitGroup
	defer wg.Wait()
	k := &keeper{}
	wg.Go(func() {
		proposeAfter(ctx, cfg, deletionDelay, "confirm deleted topics and channels", k.confirmations)
	})
	c := &earlyConfirmer{cfg: cfg, nsqds: nsqds, keeper: k, locating: make(chan struct{}, maxLocating)}
	c.run(ctx)
}

// confirmations returns the commands for all unconfirmed deletions that are not postponed.
func (k *keeper) confirmations(v *store.View) (all []registry.Command) {
	kept := k.decide(v)
	for _, deletion := range v.UnconfirmedDeletions() {
		if !kept.postponed[deletion] {
			all = append(all, deletion)
		}
	}
	for _, u := range kept.retired {
		all = append(all, u.confirm)
	}
	all = append(all, kept.evictions...)
	for _, optOut := range v.UnconfirmedOptOuts() {
		all = append(all, optOut)
	}
	return all
}

// unconfirmed is a name that an nsqd has unregistered, with the command that confirms its deletion.
type unconfirmed struct {
	nsqd    registry.ProducerID
	name    registry.Name
	confirm registry.Command
}

// urgent returns the unconfirmed deletions that are worth a request to their nsqd. Until it is confirmed, a deleted
// channel is still created on other nsqds, and the next nsqd of an ephemeral topic gets its deleted channels.
func (k *keeper) urgent(v *store.View) []unconfirmed {
	kept := k.decide(v)
	all := slices.Clone(kept.retired)
	for _, o := range v.UnconfirmedOptOuts() {
		all = append(all, unconfirmed{nsqd: o.Producer, name: o.Name, confirm: o})
	}
	for deletion, nsqd := range v.UnconfirmedEphemeralTopics() {
		if !kept.postponed[deletion] {
			all = append(all, unconfirmed{nsqd: nsqd, name: registry.Name{Topic: deletion.Topic}, confirm: deletion})
		}
	}
	return all
}

// earlyConfirmer confirms deletions by reading their nsqds. It tries each one once, and leaves the rest to the timeout.
type earlyConfirmer struct {
	cfg      Config
	nsqds    *directory
	keeper   *keeper
	locating chan struct{} // locating is a semaphore for the calls of NSQDs.Locate.
	workers  sync.WaitGroup
	tried    map[unconfirmed]bool // tried has the result of the previous scan. Only run uses it.
}

func (c *earlyConfirmer) run(ctx context.Context) {
	defer c.workers.Wait()
	for ctx.Err() == nil {
		start := time.Now()
		var index uint64
		_ = c.cfg.Cluster.View(func(v *store.View) error { // View fails only while the peer stops.
			index, _ = v.Applied()
			c.scan(ctx, v)
			return nil
		})
		periodic.Sleep(ctx, min(max(4*time.Since(start), minScanInterval), maxScanInterval))
		_ = c.cfg.Cluster.WaitApplied(ctx, index+1) // It fails only at the end of the term.
	}
}

// scan starts workers for the deletions that the previous scan did not find. An nsqd's topics have a worker of their
// own, so that they do not wait behind its channels.
func (c *earlyConfirmer) scan(ctx context.Context, v *store.View) {
	type group struct {
		nsqd   registry.ProducerID
		topics bool
	}
	current, added := map[unconfirmed]bool{}, map[group][]unconfirmed{}
	for _, u := range c.keeper.urgent(v) {
		current[u] = true
		if !c.tried[u] {
			g := group{nsqd: u.nsqd, topics: u.name.Channel == ""}
			added[g] = append(added[g], u)
		}
	}
	c.tried = current
	for g, deletions := range added {
		nsqd, _, _ := v.Producer(g.nsqd)
		c.workers.Go(func() { c.confirm(ctx, nsqd, deletions) })
	}
}

// confirm commits the deletions that a running nsqd bears out.
func (c *earlyConfirmer) confirm(ctx context.Context, nsqd registry.ProducerInfo, deletions []unconfirmed) {
	periodic.Sleep(ctx, readDelay)
	target, err := c.locate(ctx, nsqd)
	if err != nil {
		return
	}
	var confirmed []registry.Command
	for _, u := range deletions {
		deleted, err := c.isDeleted(ctx, target, u.name)
		if err != nil {
			break
		}
		if deleted {
			confirmed = append(confirmed, u.confirm)
		}
	}
	for part := range slices.Chunk(confirmed, repair.MaxProposal) {
		_, _, _ = c.cfg.Cluster.Propose(ctx, part...) // After an error, the timeout confirms them.
	}
}

// locate fails unless the process responds that a peer has verified. Its successor would lack an ephemeral topic too.
func (c *earlyConfirmer) locate(ctx context.Context, nsqd registry.ProducerInfo) (nsqapi.Target, error) {
	q := c.nsqds.query(nsqd)
	if q.StartTime == 0 {
		return nsqapi.Target{}, errors.New("no peer has verified the process")
	}
	q.SameProcess = true
	c.locating <- struct{}{} // Whoever holds a slot returns promptly at the end of the term.
	defer func() { <-c.locating }()
	ctx, cancel := context.WithTimeout(ctx, locateTimeout)
	defer cancel()
	return c.cfg.NSQDs.Locate(ctx, q)
}

// isDeleted reports whether an nsqd lacks a topic, or has a topic without one of its channels. A channel that has gone
// with its topic does not count as deleted.
func (c *earlyConfirmer) isDeleted(ctx context.Context, nsqd nsqapi.Target, name registry.Name) (bool, error) {
	topic, hasTopic, err := c.cfg.NSQDs.Topic(ctx, nsqd, name.Topic)
	switch {
	case err != nil:
		return false, err
	case name.Channel == "":
		return !hasTopic, nil
	}
	_, hasChannel := topic.Channel(name.Channel)
	return hasTopic && !hasChannel, nil
}
