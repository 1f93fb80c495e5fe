package session

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	maxCheckInterval = time.Second
	checksPerTimeout = 20
	lateChecks       = 3 // a check that is so many intervals late means that this peer stood still
	// maxRetriedNames is roughly how many rejected names each check retries. Sessions share it equally.
	maxRetriedNames = 1000
	// sharedFor is how long two nsqds are reported after they were last seen to share an
	// address: three PINGs of nsqd.
	sharedFor = 45 * time.Second
)

// watch checks all sessions about once a second.
func (m *Manager) watch() {
	every := min(m.cfg.InactiveTimeout/checksPerTimeout, maxCheckInterval)
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	last, skipped := m.now(), false
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-ticker.C:
		}
		// A peer that stood still has not read its sockets either: the PINGs may be
		// there. It leaves out one check, not more, or a slow peer would check nothing.
		late := m.now()-last > lateChecks*every
		last = m.now()
		if skipped = late && !skipped; skipped {
			ticker.Reset(every)
		} else {
			m.check(last)
		}
	}
}

// producerRow caches what the registry says about the nsqd of a session. It is valid for one log index.
type producerRow struct {
	index uint64
	info  registry.ProducerInfo
	id    registry.SessionID // This peer's session of the nsqd, if any.
	first bool               // This peer's session is the first of the nsqd's sessions.
}

func readProducerRow(v *store.View, self registry.NodeID, producer registry.ProducerID) producerRow {
	info, sessions, _ := v.Producer(producer)
	row := producerRow{info: info}
	row.index, _ = v.Applied()
	for i, session := range sessions {
		if session.ID.Node == self {
			row.id, row.first = session.ID, i == 0
		}
	}
	return row
}

// check reconciles those sessions that fell silent, that the leader has closed, or
// that wait for room: there may be some now, or others have created the name.
func (m *Manager) check(now time.Duration) {
	m.mu.Lock()
	m.forgetOldLocked(now)
	all, waiting := slices.Collect(maps.Values(m.sessions)), 1
	for _, s := range all {
		if len(s.waiting) > 0 {
			waiting++
		}
	}
	m.mu.Unlock()
	var applied uint64
	err := m.cfg.Cluster.View(func(v *store.View) error {
		applied, _ = v.Applied()
		for _, s := range all {
			if s.row.index != applied {
				s.row = readProducerRow(v, m.cfg.Node, s.producer)
			}
		}
		return nil
	})
	if err != nil {
		return // the peer stops
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range all {
		if len(s.connections) > 0 {
			s.expireEvictedLocked(now)
		}
		if len(s.connections) == 0 {
			continue
		}
		if silence := now - s.heardLocked(); !s.silent && silence > m.cfg.InactiveTimeout {
			s.silent = true
			s.changeLocked()
			m.log.Info("nsqd is silent: lookups leave it out until it returns", "producer", logring.Clip(s.producer), "silent", silence)
		}
		if s.predicted.active && now-s.lastDeclared >= quietPeriod {
			s.sweepLocked()
		}
		retries := 1 + maxRetriedNames/waiting
		for name := range s.waiting {
			if retries--; retries < 0 {
				break
			}
			s.changeLocked(name)
		}
		if s.reopen || s.openedAt == 0 || applied < s.openedAt {
			continue // this peer's state does not show the session yet
		}
		if s.row.id != s.id {
			m.log.Info("registry lacks a connected nsqd: adding it again", "producer", logring.Clip(s.producer), "session", s.id)
			s.reopen = true
			s.changeLocked()
		}
		s.findSharedLocked(s.row.info, s.row.first, now)
	}
}

// findSharedLocked notes whether two nsqds announce the address of this session. latest is
// what the registry has of nsqd: the last to identify itself counts, on any peer. If that is
// not what a connection here announced, and the connection is used after that, there are two.
//
// The other may have gone. Unless it is here, the first of the peers that have a session of
// the producer has the registry note its own nsqd's info again. Were it all of them, two
// nsqds at different peers would take turns for ever.
func (s *session) findSharedLocked(latest registry.ProducerInfo, first bool, now time.Duration) {
	here := slices.ContainsFunc(s.connections, func(c *Connection) bool { return c.info.RemoteAddress == latest.RemoteAddress })
	for _, c := range s.connections {
		info := c.info
		if !here || info != latest && origin(info) == origin(latest) {
			info.RemoteAddress = latest.RemoteAddress // each connection has a port, and may have an address, of its own
		}
		switch {
		case info == latest:
			c.displaced = 0
		case c.displaced == 0:
			c.displaced = now
		case c.heard > c.displaced:
			one, other := origin(c.info), origin(latest)
			if one == other {
				one, other = c.info.Hostname+" ("+c.info.RemoteAddress+")", latest.Hostname+" ("+latest.RemoteAddress+")"
			}
			if s.shares == nil {
				s.m.log.Warn("two nsqds announce the same address: change the -broadcast-address or the port of one",
					"producer", logring.Clip(s.producer), "first", logring.Clip(one), "second", logring.Clip(other))
			}
			s.shares = &cluster.SharedAddress{Producer: s.producer, First: min(one, other), Second: max(one, other)}
			s.sharedAt = now
			if first && !here {
				c.displaced, s.reannounce = 0, true
				s.changeLocked()
			}
		}
	}
	if now-s.sharedAt > sharedFor {
		s.shares = nil
	}
}

// origin is the host name of an nsqd, and the address that it connects from.
func origin(p registry.ProducerInfo) string {
	host, _, err := net.SplitHostPort(p.RemoteAddress)
	if err != nil {
		host = p.RemoteAddress
	}
	return p.Hostname + " (" + host + ")"
}

// SharedAddresses returns the producers that are two nsqds, as far as this peer's
// connections show, sorted.
func (m *Manager) SharedAddresses() (shared []cluster.SharedAddress) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions {
		if s.shares != nil {
			shared = append(shared, *s.shares)
		}
	}
	slices.SortFunc(shared, func(a, b cluster.SharedAddress) int { return cmp.Compare(a.Producer, b.Producer) })
	return shared
}
