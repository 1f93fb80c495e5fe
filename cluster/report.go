package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/store"
)

// maxShared is the maximum number of shared addresses in a status.
const maxShared = 10

// reporter collects the status of this peer and of the cluster. It changes nothing.
type reporter struct {
	self         *identity
	cfg          Config
	started      time.Time
	address      string
	raft         *replica
	fsm          *fsm.FSM
	gossip       *membership.Gossip
	peers        *peerClient
	leader       *leaderWatch
	availability *availability
	slowWrites   *slowWrites
	waitingFor   func() string
	orphanGroups func() []OrphanGroup
	divergedAt   func() uint64

	lost    lostTopics
	repairs repairStatus
}

// Joining reports whether this peer is a member that is still waiting to become a voter.
func (r *reporter) Joining() bool {
	return !r.cfg.NonVoter && r.raft.isMember(r.self.id) && !slices.Contains(r.raft.voters(), r.self.id)
}

// RaftInfo is the local Raft state. LastContact is the time since the last contact with the leader. It is 0 on the
// leader, and -1 s if there has been none.
type RaftInfo struct {
	IsLeader, HasLeader       bool
	Term                      uint64
	CommitIndex, AppliedIndex uint64
	LastContact               time.Duration
}

// RaftInfo returns the local Raft state without contacting other peers.
func (r *reporter) RaftInfo() RaftInfo {
	leader := r.leader.current().id
	info := RaftInfo{
		IsLeader: leader == r.self.id, HasLeader: leader != "",
		Term: r.raft.CurrentTerm(), CommitIndex: r.raft.CommitIndex(), LastContact: -time.Second,
	}
	info.AppliedIndex, _ = r.fsm.Applied()
	switch contact := r.raft.LastContact(); {
	case info.IsLeader:
		info.LastContact = 0
	case !contact.IsZero():
		info.LastContact = time.Since(contact)
	}
	return info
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
func (r *reporter) Sizes() (s Sizes) {
	s.LogBytes, _ = r.raft.entries.Size()
	s.LastSnapshot, _ = r.cfg.Dir.LastSnapshot()
	_ = r.fsm.View(func(v *store.View) error {
		s.StateBytes, s.Tombstones = v.FileSize(), len(v.Tombstones())
		s.ActiveProducers = v.ActiveProducers()
		s.SuspendedProducers = v.Counts().Producers - s.ActiveProducers
		return nil
	})
	alive := r.gossip.Alive()
	absent := r.raft.memberSet()
	for _, m := range alive {
		delete(absent, m.ID)
	}
	s.GossipAlive, s.GossipAbsent = len(alive), len(absent)
	return s
}

// about is the JSON document in a status response. TimeMS is the sender's clock in Unix milliseconds. It is 0 if the
// sender's release predates the field.
type about struct {
	PeerStatus
	TimeMS int64 `json:"time_ms"`
}

// report builds this peer's response to a status request.
func (r *reporter) report() *peerpb.StatusResponse {
	info := r.RaftInfo()
	lastTerm, lastIndex := r.raft.lastEntry()
	s := &peerpb.StatusResponse{
		NodeId: string(r.self.id), Version: r.cfg.Version, Epoch: r.self.epoch, Format: fsm.NewestFormat,
		LastLogIndex: lastIndex, LastLogTerm: lastTerm, CommitIndex: info.CommitIndex, AppliedIndex: info.AppliedIndex,
		LastContactMs: max(info.LastContact.Milliseconds(), -1), Unavailable: r.availability.Serving() != nil,
	}
	for _, g := range r.orphanGroups() {
		s.Orphans = append(s.Orphans,
			&peerpb.OrphanGroup{NodeId: string(g.Peer), Epoch: g.Epoch, EndsInMs: uint64(g.EndsIn.Milliseconds())})
	}
	for _, m := range r.fsm.HashMarks() {
		s.HashMarks = append(s.HashMarks, &peerpb.HashMark{Index: m.Index, Hash: m.Hash})
	}
	var err error
	if s.About, err = json.Marshal(about{r.describe(), time.Now().UnixMilli()}); err != nil {
		r.cfg.Logger.Error("cannot report the status of this peer; lookups still work", "err", err)
	}
	return s
}

// describe returns the details that only this peer knows about itself.
func (r *reporter) describe() PeerStatus {
	p := emptyPeerStatus()
	p.Address, p.NonVoter, p.Version = r.address, r.cfg.NonVoter, r.cfg.Version
	p.BootstrapExpect = r.cfg.BootstrapExpect
	p.UptimeMS = time.Since(r.started).Milliseconds()
	p.SlowWrites, p.LogWrites = r.slowWrites.summary()
	p.Contacts = r.peers.contacts.list(r.self.id, r.raft.memberSet())
	p.Refusing = new(r.cfg.Clients.Refusing())
	err := r.availability.Serving()
	p.Serving = new(err == nil)
	if err != nil {
		p.UnavailableMS, p.Error = r.availability.UnavailableFor().Milliseconds(), err.Error()
	}
	p.Error = cmp.Or(r.waitingFor(), p.Error)
	if stuck := r.availability.stuck.age(); stuck > 0 {
		p.StuckMS = stuck.Milliseconds()
	} else if r.leader.HasLeader() && r.availability.Ready() == nil {
		p.StuckMS = p.UnavailableMS // Older releases ignore Serving and look only at StuckMS.
	}
	for _, m := range r.gossip.Foreign() {
		p.Foreign = append(p.Foreign,
			ForeignPeer{ID: m.ID, ClusterID: m.ClusterID, Address: m.Address, InJoin: m.InJoin})
	}
	if r.cfg.Describe != nil {
		r.cfg.Describe(&p)
	}
	p.Shared = p.Shared[:min(len(p.Shared), maxShared)]
	return p
}

// handleStatus handles a status request from another peer, and tells that peer if it has been removed.
func (r *reporter) handleStatus(ctx context.Context) *peerpb.StatusResponse {
	s := r.report()
	// Without a leader this peer cannot know that another one was removed.
	from, servers := transport.From(ctx), r.raft.memberSet()
	s.Removed = from != "" && r.self.ClusterID() != "" && r.leader.HasLeader() && len(servers) > 0 && !servers[from]
	s.RemovalCommitted = s.Removed && r.raft.configurationIsCommitted() && r.raft.isRemoved(from)
	return s
}

const (
	slowWrite  = 500 * time.Millisecond
	slowWindow = 10 * time.Minute
)

// slowWrites remembers how long the disk took to store log entries, and when it took longer than slowWrite.
type slowWrites struct {
	mu    sync.Mutex
	times []time.Time
	all   health.WriteWindow
}

func (s *slowWrites) note(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.all.Add(now, took)
	if took > slowWrite {
		s.times = append(s.times, now)
	}
}

// summary returns the number of slow writes within slowWindow, and the average of all recent writes.
func (s *slowWrites) summary() (int, *api.LogWrites) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.times = slices.DeleteFunc(s.times, func(at time.Time) bool { return time.Since(at) > slowWindow })
	return len(s.times), s.all.Summary(time.Now())
}
