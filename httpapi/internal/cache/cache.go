// Package cache keeps encoded responses, each with the log index at which it was last known to be current. The caller
// decides whether a response from an earlier index is still valid.
package cache

import (
	"hash/crc32"
	"strings"
	"sync"
)

const (
	maxBytes      = 64 << 20 // This holds 150 lookups of 2,000 nsqds each. Compressed copies are not counted.
	entryOverhead = 200      // This is the approximate size of a map entry, in bytes.
	lockStripes   = 256
)

type key struct{ resource, network string }

type entry struct {
	body  *Body
	index uint64
}

func sizeOf(k key, body []byte) int {
	return len(k.resource) + len(k.network) + cap(body) + entryOverhead
}

// Responses holds responses by resource and client network. Which network a client belongs to also depends on the
// registry, so the network table N that all entries were made with is stored with them. The zero value is ready for
// concurrent use.
type Responses[N comparable] struct {
	fills [lockStripes]sync.Mutex

	mu       sync.Mutex
	index    uint64 // index is the highest one that was stored.
	networks N
	entries  map[key]entry
	size     int
}

// FillLock returns the lock to hold from a miss until the Put, so that concurrent misses share one rendering.
func (c *Responses[N]) FillLock(resource string) sync.Locker {
	return &c.fills[crc32.ChecksumIEEE([]byte(resource))%lockStripes]
}

// Get returns a response and its log index. The body is nil if there is no such response, or if networkOf cannot
// determine the client's network.
func (c *Responses[N]) Get(resource string, networkOf func(N) (string, error)) (body *Body, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		return nil, 0
	}
	network, err := networkOf(c.networks)
	if err != nil {
		return nil, 0
	}
	e := c.entries[key{resource, network}]
	return e.body, e.index
}

// Put stores a response that is current at a log index. A newer network table evicts all entries. A full cache evicts
// arbitrary ones: consumers poll their topics in a cycle, in which the least recently used entry is needed next.
func (c *Responses[N]) Put(resource, network string, index uint64, networks N, body *Body) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || networks != c.networks && index >= c.index {
		c.networks, c.entries, c.size = networks, map[key]entry{}, 0
	}
	// The strings may be parts of a request, which they would keep in memory.
	k := key{strings.Clone(resource), strings.Clone(network)}
	size := sizeOf(k, body.Plain)
	if networks != c.networks || index < c.entries[k].index || size > maxBytes {
		return
	}
	c.removeLocked(k)
	for other := range c.entries {
		if c.size+size <= maxBytes {
			break
		}
		c.removeLocked(other)
	}
	c.entries[k], c.size, c.index = entry{body, index}, c.size+size, max(c.index, index)
}

func (c *Responses[N]) removeLocked(k key) {
	if e, found := c.entries[k]; found {
		delete(c.entries, k)
		c.size -= sizeOf(k, e.body.Plain)
	}
}

// Clear evicts all entries.
func (c *Responses[N]) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries, c.size = nil, 0
}
