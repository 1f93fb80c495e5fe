package httpapi

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
)

const (
	// deletionTTL is how long a channel deletion at another peer is remembered.
	deletionTTL = 60 * time.Second
	// maxRemembered limits memory use. Beyond it all entries are dropped, so a repeated delete gets a 404.
	maxRemembered = 10_000
)

// deletions remembers the channels that were recently deleted through other peers. nsqadmin sends each delete to every
// lookupd address and expects all to succeed, but the peers share one registry, so only the first finds the channel.
// Each other peer therefore reports success once.
type deletions struct {
	node changeSource

	mu     sync.Mutex
	seen   uint64                      // seen is the last log index that was read from the feed.
	byName map[registry.Name]time.Time // byName holds the time at which this peer saw each deletion.
}

// follow reads the change feed until ctx is done, so that deletions are timestamped when they happen.
func (d *deletions) follow(ctx context.Context) {
	for seen := d.catchUp(); d.node.Feed().Wait(ctx, seen) == nil; {
		seen = d.catchUp()
	}
}

// take reports whether another peer recently deleted the channel, and removes the entry. The caller must first wait
// until this peer has applied its own rejected delete.
func (d *deletions) take(name registry.Name) bool {
	d.catchUp()
	d.mu.Lock()
	defer d.mu.Unlock()
	at, found := d.byName[name]
	delete(d.byName, name)
	return found && time.Since(at) < deletionTTL
}

// catchUp processes new events and returns the last index that it read. It can miss deletions after a snapshot restore
// or a feed overflow. Repeating such a delete gets a 404.
func (d *deletions) catchUp() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	events, last, _ := d.node.Feed().Since(d.seen)
	d.seen = last
	// Skip the old deletions that a starting peer replays from its log.
	readyAt, ready := d.node.ReadyAt()
	for _, e := range events {
		if !ready || e.Index <= readyAt || e.Kind != registry.ChannelDeleted || e.Producer != "" {
			continue
		}
		name := registry.Name{Topic: e.Topic, Channel: e.Channel}
		if e.Origin.Name() == d.node.ID().Name() { // Compare names, because a peer that lost its disk has a new ID.
			delete(d.byName, name)
			continue
		}
		now := time.Now()
		if len(d.byName) >= maxRemembered {
			maps.DeleteFunc(d.byName, func(_ registry.Name, at time.Time) bool { return now.Sub(at) >= deletionTTL })
		}
		if len(d.byName) >= maxRemembered {
			clear(d.byName)
		}
		d.byName[name] = now
	}
	return last
}
