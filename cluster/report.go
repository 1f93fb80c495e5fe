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

// RaftInfo is the local Raft state. LastContact is the time since the last contact with the leader. It is 0 on the
// leader, and -1 s if there has been none.
type RaftInfo struct {
	IsLeader, HasLeader       bool
	Term                      uint64
	CommitIndex, AppliedIndex uint64
	LastContact               time.Duration
}

// RaftInfo returns the local Raft state without contacting other peers.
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

// Sizes holds storage, gossip and registry statistics for metrics.
type Sizes struct {
	LogBytes, StateBytes int64
	LastSnapshot         time.Time // LastSnapshot is zero if there is no snapshot.
	GossipAlive          int       // GossipAlive counts the live gossip members, including this peer.
	GossipAbsent         int       // GossipAbsent counts the Raft members that gossip does not see.

	ActiveProducers, SuspendedProducers, Tombstones int
}

// Sizes collects the statistics, which scans all producers. Values that cannot be read are left at 0.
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

// report builds this peer's response to a status request.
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
			s.Orphans = append(s.Orphans,
				&peerpb.OrphanGroup{NodeId: string(g.Peer), Epoch: g.Epoch, EndsInMs: uint64(g.EndsIn.Milliseconds())})
		}
	}
	for _, m := range n.fsm.HashMarks() {
		s.HashMarks = append(s.HashMarks, &peerpb.HashMark{Index: m.Index, Hash: m.Hash})
	}
	if s.About, err = json.Marshal(n.describe()); err != nil {
		n.log.Error("cannot report the status of this peer; lookups still work", "err", err)
	}
	return s
}

// describe returns the details that only this peer knows about itself.
func (n *Node) describe() PeerStatus {
	p := emptyPeerStatus()
	p.Address, p.NonVoter, p.Version = n.net.AdvertiseAddr(), n.cfg.NonVoter, n.cfg.Version
	p.UptimeMS, p.SlowWrites = time.Since(n.started).Milliseconds(), n.slowWrites.count()
	p.Contacts = n.contacts.list(n.id, n.servers())
	err := n.Serving()
	p.Serving = new(err == nil)
	if err != nil {
		p.UnavailableMS, p.Error = n.UnavailableFor().Milliseconds(), err.Error()
	}
	if waiting := n.joiner.waiting.Load(); waiting != nil {
		p.Error = *waiting
	}
	if t := n.stuck.Load(); t != nil {
		p.StuckMS, p.Error = time.Since(t.since).Milliseconds(), t.what
	} else if n.HasLeader() && n.Ready() == nil {
		p.StuckMS = p.UnavailableMS // Older releases ignore Serving and look only at StuckMS.
	}
	for _, m := range n.gossip.Foreign() {
		p.Foreign = append(p.Foreign,
			ForeignPeer{ID: m.ID, ClusterID: m.ClusterID, Address: m.Address, InJoin: m.InJoin})
	}
	if n.cfg.Describe != nil {
		n.cfg.Describe(&p)
	}
	p.Shared = p.Shared[:min(len(p.Shared), maxShared)]
	return p
}

// answerStatus handles a status request from another peer, and tells that peer if it has been removed.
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

// count returns the number of slow writes within slowWindow.
func (s *slowWrites) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.times = slices.DeleteFunc(s.times, func(at time.Time) bool { return time.Since(at) > slowWindow })
	return len(s.times)
}

// contacts records when each peer last responded to a status request from this one.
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

// list returns the last contact with each member. It always includes the local peer.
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
