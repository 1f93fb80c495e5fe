package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Status queries all peers and returns this peer's view of the cluster. It returns within a second, even if other peers
// do not respond.
func (r *reporter) Status(ctx context.Context) (Status, error) {
	leader := r.leader.current().id
	s := Status{
		SeenBy: r.self.id.Name(), ClusterID: r.self.ClusterID(), ClusterName: r.cfg.ClusterName,
		Version: r.cfg.Version, Term: r.raft.CurrentTerm(),
		StatesDifferAt: r.divergedAt(),
	}
	if leader != "" {
		s.Leader = leader.Name()
	}
	err := r.fsm.View(func(v *store.View) error {
		s.Index, _ = v.Applied()
		s.Format, _ = v.Format()
		s.StateHash = fmt.Sprintf("%016x", v.Hash())
		s.Counts = v.Counts()
		return nil
	})
	if err != nil {
		return s, err
	}
	if err := r.lost.fill(r.fsm.View, &s); err != nil {
		return s, err
	}
	if err := r.repairs.fill(r.fsm.View, &s); err != nil {
		return s, err
	}
	s.Peers = r.collectPeers(ctx, leader)
	if err := r.countOrphans(ctx, s.Peers); err != nil {
		return s, err
	}
	health.Summarize(&s, health.LocalPeer{
		Ready: r.availability.Ready() == nil, UnavailableFor: r.availability.UnavailableFor(),
		WaitingFor: r.waitingFor(), OnlyWritesFail: errors.Is(r.availability.Serving(), errCommitTimeout),
	})
	return s, nil
}

func (r *reporter) collectPeers(ctx context.Context, leader registry.NodeID) []PeerStatus {
	roles := map[registry.NodeID]Role{}
	for _, server := range r.raft.GetConfiguration().Configuration().Servers {
		id := registry.NodeID(server.ID)
		switch {
		case id == leader:
			roles[id] = RoleLeader
		case server.Suffrage == raft.Voter:
			roles[id] = RoleVoter
		default:
			roles[id] = RoleNonVoter
		}
	}
	for _, m := range r.gossip.Alive() {
		// A peer that has the cluster ID but is not in the configuration was removed, so it is not joining.
		if _, known := roles[m.ID]; !known && m.ClusterID == "" {
			roles[m.ID] = RoleJoining
		}
	}
	responses := r.peers.statuses(ctx, slices.Collect(maps.Keys(roles)))
	var commitIndex uint64
	for _, a := range responses {
		commitIndex = max(commitIndex, a.GetCommitIndex())
	}
	var peers []PeerStatus
	for id, role := range roles {
		peers = append(peers, r.peerStatus(id, role, responses[id], commitIndex))
	}
	slices.SortFunc(peers, func(a, b PeerStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return peers
}

// Orphans asks the leader which groups of sessions it considers orphaned. A group may be empty. The
// result is nil if no leader responds.
func (r *reporter) Orphans(ctx context.Context) (groups []OrphanGroup) {
	leader := r.leader.current().id
	if leader == "" {
		return nil
	}
	for _, g := range r.peers.statuses(ctx, []registry.NodeID{leader})[leader].GetOrphans() {
		groups = append(groups, OrphanGroup{
			Peer: registry.NodeID(g.NodeId), Epoch: g.Epoch, EndsIn: time.Duration(g.EndsInMs) * time.Millisecond,
		})
	}
	return groups
}

// countOrphans fills in each peer's orphaned sessions. It matches by name to include the sessions of a replaced peer.
func (r *reporter) countOrphans(ctx context.Context, peers []PeerStatus) error {
	groups := r.Orphans(ctx)
	if len(groups) == 0 {
		return nil
	}
	return r.fsm.View(func(v *store.View) error {
		for _, s := range v.Sessions() {
			for _, g := range groups {
				if !g.Has(s.ID) {
					continue
				}
				for i := range peers {
					if peers[i].Name == g.Peer.Name() {
						peers[i].Orphans++
						peers[i].OrphansEndMS = max(peers[i].OrphansEndMS, g.EndsIn.Milliseconds())
					}
				}
			}
		}
		return nil
	})
}

func (r *reporter) peerStatus(
	id registry.NodeID, role Role, response *peerpb.StatusResponse, commitIndex uint64,
) PeerStatus {
	p := emptyPeerStatus()
	p.LastContactMS = r.peers.contacts.ageMS(id)
	if response == nil {
		p.Health, p.Error = HealthDown, "does not answer on its peer port"
		p.Address, _ = r.gossip.Resolve(id)
	} else {
		if len(response.About) > 0 { // A peer that is still starting sends no details.
			if err := json.Unmarshal(response.About, &p); err != nil {
				r.cfg.Logger.Warn("cannot read the status of a peer: do both run the same version?",
					"peer", id, "err", err)
			}
		}
		p.Health, p.LastContactMS = HealthOK, 0
		if p.StuckMS > 0 {
			p.Health = HealthStuck
		}
		if commitIndex > response.AppliedIndex {
			p.Lag = commitIndex - response.AppliedIndex
		}
	}
	p.Name, p.ID, p.Role = id.Name(), id, role
	return p
}

// emptyPeerStatus returns a PeerStatus whose lists encode as [] rather than null.
func emptyPeerStatus() PeerStatus {
	return PeerStatus{
		Contacts: []PeerContact{}, Shared: []SharedAddress{}, Foreign: []ForeignPeer{}, Limits: []LimitUse{},
	}
}
