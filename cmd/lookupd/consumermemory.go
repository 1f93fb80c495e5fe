package main

import (
	"sync"
	"time"
)

const (
	// maxConsumerMemoryPercent is the share of GOMEMLIMIT above which consumers get no more memory. The rest is kept
	// for nsqds.
	maxConsumerMemoryPercent = 80
	// minNSQDMemory is the least number of bytes that is kept. Under a flood, the live heap varies by about half of it.
	minNSQDMemory = 24 << 20
	// minConsumerLimit takes precedence over minNSQDMemory, which would leave consumers nothing of a small limit.
	minConsumerLimit = 32 << 20
	// If consumers get at least fewConnectionsMemory bytes, up to fewConnections count only with their measured memory.
	// That many long polls fit, but the estimate below is for the worst case and would refuse half of them.
	fewConnections, fewConnectionsMemory = 512, 25 << 20
	// connectionMemory is the number of bytes that a watch takes, which is the most expensive kind of connection.
	connectionMemory = 50 << 10
	// connectionWarmUp is how long a new connection may take to allocate that.
	connectionWarmUp = time.Second
)

// consumerLimit returns the memory in use from which consumers get no more, for a value of GOMEMLIMIT. It is never 0.
func consumerLimit(total uint64) uint64 {
	refusesNSQDs := max(total/100*maxMemoryPercent, minNSQDMemory+minConsumerLimit)
	return max(1, min(total/100*maxConsumerMemoryPercent, refusesNSQDs-minNSQDMemory))
}

// consumerMemory decides whether consumers have used up their share of the memory. A measurement lacks the connections
// that were opened since the last garbage collection, and a burst of them can exceed the limit before the next one. So
// it adds an estimate for those. It is safe for concurrent use.
type consumerMemory struct {
	limit uint64 // Zero means no limit.

	mu          sync.Mutex
	inUse       uint64
	connections int // connections is the latest number of HTTP connections.
	measured    int // measured is the number of connections that inUse is known to include.
	// The next value of measured is sampled, and counts once those connections have warmed up and a collection has run.
	sampled     int
	sampledAt   time.Time
	collections uint64
}

// update records a measurement.
func (m *consumerMemory) update(u use, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inUse = u.inUse
	hasCollected := u.collections != m.collections
	m.collections = u.collections
	if hasCollected && now.Sub(m.sampledAt) >= connectionWarmUp {
		m.measured, m.sampled, m.sampledAt = m.sampled, m.connections, now
	}
}

// isFullWith records the number of HTTP connections, and reports whether it must not grow.
func (m *consumerMemory) isFullWith(connections int) bool {
	m.mu.Lock()
	m.connections = connections
	m.mu.Unlock()
	return m.isFull()
}

func (m *consumerMemory) isFull() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	var unmeasured uint64
	if m.connections > fewConnections || m.limit < fewConnectionsMemory {
		unmeasured = uint64(max(0, m.connections-m.measured))
	}
	return m.limit > 0 && m.inUse+unmeasured*connectionMemory > m.limit
}
