// Package cache keeps encoded responses until the registry changes. A cached lookup takes about a third of the time.
package cache

import "sync"

const (
	maxBytes      = 32 << 20
	entryOverhead = 200 // This is the approximate size of a map entry, in bytes.
)

type key struct{ resource, network string }

// Responses holds the responses of one log index, by resource and client network. Which network a client belongs to
// also depends on the registry, so the network table N of the same index is stored with them. The zero value is ready
// for concurrent use.
type Responses[N any] struct {
	mu       sync.Mutex
	index    uint64
	networks N
	bodies   map[key][]byte
	size     int
}

// Get returns a response and its log index, which is at least minIndex. The body is nil if there is no such response,
// or if networkOf cannot determine the client's network.
func (c *Responses[N]) Get(resource string, minIndex uint64, networkOf func(N) (string, error)) ([]byte, uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.index < minIndex || c.bodies == nil {
		return nil, 0
	}
	network, err := networkOf(c.networks)
	if err != nil {
		return nil, 0
	}
	return c.bodies[key{resource, network}], c.index
}

// Put stores a response, unless the cache is full or already has a newer index. A newer index evicts all entries.
func (c *Responses[N]) Put(resource, network string, index uint64, networks N, body []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index > c.index || c.bodies == nil {
		c.index, c.networks, c.bodies, c.size = index, networks, map[key][]byte{}, 0
	}
	if size := c.size + len(resource) + len(network) + len(body) + entryOverhead; index == c.index && size <= maxBytes {
		c.bodies[key{resource, network}], c.size = body, size
	}
}
