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
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Status queries all peers and returns this peer's view of the cluster. It returns within a second, even if other peers
// do not respond.
func (r *reporter) Status(ctx context.Context) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, r.peers.timeouts.report)
	defer cancel()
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
	var responses peerStatuses
	s.Peers, responses = r.collectPeers(ctx, leader)
	s.RefusedClients = r.refusedClients(ctx, s.Peers)
	if err := r.countOrphans(orphansOf(responses[leader]), &s); err != nil {
		return s, err
	}
	health.Summarize(&s, health.LocalPeer{
		Ready: r.availability.Ready() == nil, UnavailableFor: r.availability.UnavailableFor(),
		WaitingFor: r.waitingFor(), OnlyWritesFail: errors.Is(r.availability.Serving(), errCommitTimeout),
	})
	return s, nil
}

func (r *reporter) collectPeers(ctx context.Context, leader registry.NodeID) ([]PeerStatus, peerStatuses) {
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
	round := statusRound{sent: time.Now()}
	responses, errs := r.peers.query(ctx, slices.Collect(maps.Keys(roles)), everybody)
	round.received = time.Now()
	for _, a := range responses {
		round.commitIndex = max(round.commitIndex, a.GetCommitIndex())
	}
	var peers []PeerStatus
	for id, role := range roles {
		p := r.peerStatus(id, role, responses[id], round)
		if p.TLSError = transport.TLSFailure(errs[id]); p.TLSError != "" {
			p.Error = "the TLS handshake fails: " + p.TLSError
		} else if errors.Is(errs[id], transport.ErrHandshake) {
			p.Error = "accepts connections on its peer port, but does not complete the handshake: see its log"
		}
		peers = append(peers, p)
	}
	slices.SortFunc(peers, func(a, b PeerStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return peers, responses
}

// Orphans asks the leader which groups of sessions it considers orphaned. A group may be empty. The
// result is nil if no leader responds.
func (r *reporter) Orphans(ctx context.Context) []OrphanGroup {
	leader := r.leader.current().id
	if leader == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.peers.timeouts.report)
	defer cancel()
	return orphansOf(r.peers.statuses(ctx, []registry.NodeID{leader})[leader])
}

// orphansOf returns the groups in the leader's status, which may be nil.
func orphansOf(leader *peerpb.StatusResponse) (groups []OrphanGroup) {
	for _, g := range leader.GetOrphans() {
		groups = append(groups, OrphanGroup{
			Peer: registry.NodeID(g.NodeId), Epoch: g.Epoch, EndsIn: time.Duration(g.EndsInMs) * time.Millisecond,
		})
	}
	return groups
}

// countOrphans fills in each peer's orphaned sessions, and the nsqds that only former members had. It matches by name
// to include the sessions of a replaced peer.
func (r *reporter) countOrphans(groups []OrphanGroup, status *Status) error {
	if len(groups) == 0 {
		return nil
	}
	return r.fsm.View(func(v *store.View) error {
		peers, hasMember := status.Peers, map[registry.ProducerID]bool{}
		for _, s := range v.Sessions() {
			hasMember[s.Producer] = hasMember[s.Producer] ||
				slices.ContainsFunc(peers, func(p PeerStatus) bool { return p.Name == s.ID.Node.Name() })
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
		for _, has := range hasMember {
			if !has {
				status.StrandedNSQDs++
			}
		}
		return nil
	})
}

// statusRound describes one status request to all peers.
type statusRound struct {
	sent, received time.Time
	commitIndex    uint64 // commitIndex is the highest one in the responses.
}

// clockOffsetMS returns the smallest offset that explains a time in a response, so that delays do not look like skew.
func (s statusRound) clockOffsetMS(remoteMS int64) int64 {
	return remoteMS - min(max(remoteMS, s.sent.UnixMilli()), s.received.UnixMilli())
}

func (r *reporter) peerStatus(
	id registry.NodeID, role Role, response *peerpb.StatusResponse, round statusRound,
) PeerStatus {
	p := emptyPeerStatus()
	p.LastContactMS = r.peers.contacts.ageMS(id)
	if response == nil {
		p.Health, p.Error = HealthDown, "does not answer on its peer port"
		p.Address, _ = r.gossip.Resolve(id)
	} else {
		if len(response.About) > 0 { // A peer that is still starting sends no details.
			details := about{PeerStatus: p}
			if err := json.Unmarshal(response.About, &details); err != nil {
				r.cfg.Logger.Warn("cannot read the status of a peer: do both run the same version?",
					"peer", id, "err", err)
			}
			if p = details.PeerStatus; details.TimeMS != 0 {
				p.ClockOffsetMS = new(round.clockOffsetMS(details.TimeMS))
			}
		}
		p.Health, p.LastContactMS = HealthOK, 0
		if p.StuckMS > 0 {
			p.Health = HealthStuck
		}
		if round.commitIndex > response.AppliedIndex {
			p.Lag = round.commitIndex - response.AppliedIndex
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
