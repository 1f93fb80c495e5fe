package session

import (
	"fmt"
	"slices"
	"sync"
)

// MaxAccepted is how many changes lookups can wait for.
const MaxAccepted = maxAccepted

// MainLock returns the lock that guards all sessions.
func (m *Manager) MainLock() sync.Locker { return &m.mu }

// CheckCounters compares the counters and the index of a Manager with a recount. No connection may be replaced.
func (m *Manager) CheckCounters() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	type counters struct{ queued, names, namesByAddress, topics, pending int }
	got, want := counters{queued: m.queued, names: m.quota.total, pending: m.pending.size}, counters{}
	for _, names := range m.quota.byAddress {
		got.namesByAddress += names
	}
	for _, connections := range m.byTopic {
		got.topics += len(connections)
	}
	for _, channels := range m.pending.topics {
		want.pending += len(channels)
	}
	for _, s := range m.sessions {
		for _, b := range []*batch{s.next, s.inFlight} {
			if b != nil {
				want.queued += len(b.changes)
			}
		}
		for _, c := range s.connections {
			want.names, want.topics = want.names+c.declared.names, want.topics+len(c.declared.topics)
		}
	}
	if want.namesByAddress = want.names; got != want {
		return fmt.Errorf("the counters are %+v, and a recount gives %+v", got, want)
	}
	return nil
}

// Unverified returns the clients whose verification fails, the longest wait first.
func (m *Manager) Unverified() []Unverified {
	return slices.DeleteFunc(m.Waiting(), func(c Unverified) bool { return c.Reason == "" })
}
