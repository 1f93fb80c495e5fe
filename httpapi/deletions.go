package httpapi

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
)

const (
	// rememberFor is how long a channel deleted through another peer may be
	// deleted here once more.
	rememberFor = 60 * time.Second
	// maxRemembered bounds the memory; beyond it all are forgotten and a repeated
	// delete is a 404, which nsqadmin shows as a warning.
	maxRemembered = 10_000
)

// deletions remembers which channels other peers deleted since this one is ready.
// nsqadmin sends each delete to every lookupd it knows; each nsqlookupd has a copy
// of its own to delete, lookupd's peers have one together. So the delete that finds
// nothing, because another peer was first, is a success, once per peer.
type deletions struct {
	node changeSource
	now  func() time.Time

	mu     sync.Mutex
	seen   uint64                      // log index up to which the feed was read
	byName map[registry.Name]time.Time // when this peer heard of the deletion
}

// follow reads the feed until ctx ends, so that deletions get their times.
func (d *deletions) follow(ctx context.Context) {
	for d.node.Feed().Wait(ctx, d.catchUp()) == nil {
	}
}

// take reports whether another peer deleted the channel lately, and forgets it:
// a repeat here finds nothing. This peer's state must have applied what
// the leader had when it refused.
func (d *deletions) take(name registry.Name) bool {
	d.catchUp()
	d.mu.Lock()
	defer d.mu.Unlock()
	at, found := d.byName[name]
	delete(d.byName, name)
	return found && d.now().Sub(at) < rememberFor
}

// catchUp reads what the feed has and returns the index up to which it was read. After a
// restored snapshot, or if this peer was too slow, some deletions stay unknown: a repeated
// delete of theirs is a 404.
func (d *deletions) catchUp() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	events, last, _ := d.node.Feed().Since(d.seen)
	d.seen = last
	// A peer that starts applies again what was deleted long ago.
	readyAt, ready := d.node.ReadyAt()
	for _, e := range events {
		if !ready || e.Index <= readyAt || e.Kind != registry.ChannelDeleted || e.Producer != "" {
			continue
		}
		name := registry.Name{Topic: e.Topic, Channel: e.Channel}
		if e.Origin.Name() == d.node.ID().Name() { // under an older id too, from before its disk was lost
			delete(d.byName, name)
			continue
		}
		now := d.now()
		if len(d.byName) >= maxRemembered {
			maps.DeleteFunc(d.byName, func(_ registry.Name, at time.Time) bool { return now.Sub(at) >= rememberFor })
		}
		if len(d.byName) >= maxRemembered {
			clear(d.byName)
		}
		d.byName[name] = now
	}
	return last
}
