package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// maxShared is the maximum number of shared addresses in a status.
const maxShared = 10

// RaftInfo is what raft says on this peer.
type RaftInfo struct {
	IsLeader, HasLeader       bool
	Term                      uint64
	CommitIndex, AppliedIndex uint64
	LastContact               time.Duration // with the leader; 0 on it, -1 s if never
}

// RaftInfo returns it without a question to other peers.
func (n *Node) RaftInfo() RaftInfo {
	leader, _ := n.leader.current()
	r := RaftInfo{
		IsLeader: leader == n.id, HasLeader: leader != "",
		Term: n.raft.CurrentTerm(), CommitIndex: n.raft.CommitIndex(), LastContact: -time.Second,
	}
	r.AppliedIndex, _ = n.fsm.Applied()
	switch contact := n.raft.LastContact(); {
	case r.IsLeader:
		r.LastContact = 0
	case !contact.IsZero():
		r.LastContact = time.Since(contact)
	}
	return r
}

// Sizes are how much this peer keeps, and what gossip sees.
type Sizes struct {
	LogBytes, StateBytes int64
	LastSnapshot         time.Time // zero if there is none
	GossipAlive          int       // peers in gossip, this one included
	GossipAbsent         int       // peers of the configuration that gossip does not see

	ActiveProducers, SuspendedProducers, Tombstones int
}

// Sizes returns them; what cannot be read stays 0. It reads the rows of all
// producers.
func (n *Node) Sizes() (s Sizes) {
	s.LogBytes, _ = n.raftLog.Size()
	s.LastSnapshot, _ = n.cfg.Dir.LastSnapshot()
	_ = n.View(func(v *store.View) error {
		s.StateBytes, s.Tombstones = v.FileSize(), len(v.Tombstones())
		s.ActiveProducers = v.ActiveProducers()
		s.SuspendedProducers = v.Counts().Producers - s.ActiveProducers
		return nil
	})
	alive := n.gossip.Alive()
	absent := n.servers()
	for _, m := range alive {
		delete(absent, m.ID)
	}
	s.GossipAlive, s.GossipAbsent = len(alive), len(absent)
	return s
}

// report is what this peer answers when others ask for its status.
func (n *Node) report() *peerpb.StatusResponse {
	r := n.RaftInfo()
	lastTerm, lastIndex, err := n.raftLog.LastTermIndex()
	if err != nil {
		lastTerm, lastIndex = 0, n.raft.LastIndex()
	}
	s := &peerpb.StatusResponse{
		NodeId: string(n.id), Version: n.cfg.Version, Epoch: n.epoch, Format: fsm.NewestFormat,
		LastLogIndex: lastIndex, LastLogTerm: lastTerm, CommitIndex: r.CommitIndex, AppliedIndex: r.AppliedIndex,
		LastContactMs: max(r.LastContact.Milliseconds(), -1), Unavailable: n.Serving() != nil,
	}
	if groups := n.duties.orphans.Load(); groups != nil {
		for _, g := range *groups {
			s.Orphans = append(s.Orphans, &peerpb.OrphanGroup{NodeId: string(g.Peer), Epoch: g.Epoch, EndsInMs: uint64(g.EndsIn.Milliseconds())})
		}
	}
	for _, m := range n.fsm.HashMarks() {
		s.HashMarks = append(s.HashMarks, &peerpb.HashMark{Index: m.Index, Hash: m.Hash})
	}
	about := PeerStatus{
		Address: n.net.AdvertiseAddr(), NonVoter: n.cfg.NonVoter, Version: n.cfg.Version,
		UptimeMS: time.Since(n.started).Milliseconds(), Contacts: n.contacts.list(n.id, n.servers()), Shared: []SharedAddress{}, Foreign: []ForeignPeer{}, Limits: []LimitUse{},
		SlowWrites: n.slowWrites.count(),
	}
	if waiting := n.joiner.waiting.Load(); waiting != nil {
		about.Error = *waiting
	}
	if t := n.stuck.Load(); t != nil {
		about.StuckMS, about.Error = time.Since(t.since).Milliseconds(), t.what
	} else if n.HasLeader() {
		if about.StuckMS = n.NoQuorumSince().Milliseconds(); about.StuckMS > 0 {
			about.Error = "its lookups get no answer from the leader"
		}
	}
	for _, m := range n.gossip.Foreign() {
		about.Foreign = append(about.Foreign, ForeignPeer{ID: m.ID, ClusterID: m.ClusterID, Address: m.Address, InJoin: m.InJoin})
	}
	if n.cfg.Describe != nil {
		n.cfg.Describe(&about)
	}
	about.Shared = about.Shared[:min(len(about.Shared), maxShared)]
	if s.About, err = json.Marshal(about); err != nil {
		n.log.Error("cannot report the status of this peer; lookups still work", "err", err)
	}
	return s
}

// answerStatus answers another peer's question.
func (n *Node) answerStatus(ctx context.Context) *peerpb.StatusResponse {
	if !n.isOpen() {
		return &peerpb.StatusResponse{NodeId: string(n.id), Epoch: n.epoch, LastContactMs: -1, Unavailable: true}
	}
	s := n.report()
	// Without a leader this peer cannot know that another one was removed.
	from, servers := transport.From(ctx), n.servers()
	s.Removed = from != "" && n.ClusterID() != "" && n.HasLeader() && len(servers) > 0 && !servers[from]
	s.RemovalCommitted = s.Removed && n.configurationIsCommitted() && n.isRemoved(from)
	return s
}

const (
	slowWrite  = raftTimeout / 2
	slowWindow = 10 * time.Minute
)

// slowWrites remembers when the disk took longer than slowWrite to store log entries.
type slowWrites struct {
	mu    sync.Mutex
	times []time.Time
}

func (s *slowWrites) note(took time.Duration) {
	if took > slowWrite {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.times = append(s.times, time.Now())
	}
}

// count returns how many there were within slowWindow.
func (s *slowWrites) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.times = slices.DeleteFunc(s.times, func(at time.Time) bool { return time.Since(at) > slowWindow })
	return len(s.times)
}

// contacts remembers when each peer last answered this one.
type contacts struct {
	mu   sync.Mutex
	last map[registry.NodeID]time.Time
}

func (c *contacts) answered(id registry.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last == nil {
		c.last = map[registry.NodeID]time.Time{}
	}
	c.last[id] = time.Now()
}

func (c *contacts) age(id registry.NodeID) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last, ok := c.last[id]; ok {
		return time.Since(last).Milliseconds()
	}
	return -1
}

// list returns when each of the members last answered this peer, which is its own
// first contact.
func (c *contacts) list(own registry.NodeID, members map[registry.NodeID]bool) []PeerContact {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := []PeerContact{{ID: own}}
	for id, last := range c.last {
		if members[id] && id != own {
			all = append(all, PeerContact{ID: id, AgeMS: time.Since(last).Milliseconds()})
		}
	}
	slices.SortFunc(all, func(a, b PeerContact) int { return cmp.Compare(a.ID, b.ID) })
	return all
}
