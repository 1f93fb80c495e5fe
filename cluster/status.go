package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Status asks all peers how they are and says how the cluster is, as this peer
// sees it. It returns within a second, whatever the others do.
func (n *Node) Status(ctx context.Context) (Status, error) {
	leader, _ := n.leader.current()
	s := Status{
		SeenBy: n.id.Name(), ClusterID: n.ClusterID(), ClusterName: n.cfg.ClusterName, Version: n.cfg.Version, Term: n.raft.CurrentTerm(),
		StatesDifferAt: n.statesDiffer.Load(),
	}
	if leader != "" {
		s.Leader = leader.Name()
	}
	err := n.fsm.View(func(v *store.View) error {
		s.Index, _ = v.Applied()
		s.Format, _ = v.Format()
		s.StateHash = fmt.Sprintf("%016x", v.Hash())
		s.Counts = v.Counts()
		return nil
	})
	if err != nil {
		return s, err
	}
	if err := n.lost.look(n.fsm.View, &s); err != nil {
		return s, err
	}
	s.Peers = n.peerStatuses(ctx, leader)
	if err := n.countOrphans(ctx, s.Peers); err != nil {
		return s, err
	}
	n.judge(&s, leader)
	return s, nil
}

func (n *Node) peerStatuses(ctx context.Context, leader registry.NodeID) []PeerStatus {
	roles := map[registry.NodeID]Role{}
	for _, server := range n.raft.GetConfiguration().Configuration().Servers {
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
	for _, m := range n.gossip.Alive() {
		// Who knows the cluster's id was a member: it was removed, and gossip has
		// not forgotten it yet.
		if _, known := roles[m.ID]; !known && m.ClusterID == "" {
			roles[m.ID] = RoleJoining
		}
	}
	answers := n.askAll(ctx, slices.Collect(maps.Keys(roles)))
	var head uint64 // the furthest log that answered
	for _, a := range answers {
		head = max(head, a.GetCommitIndex())
	}
	var peers []PeerStatus
	for id, role := range roles {
		peers = append(peers, n.peerStatus(id, role, answers[id], head))
	}
	slices.SortFunc(peers, func(a, b PeerStatus) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return peers
}

// countOrphans fills in how many sessions of each peer wait for their end, those of an id that it had
// before it was replaced too.
func (n *Node) countOrphans(ctx context.Context, peers []PeerStatus) error {
	groups := n.Orphans(ctx)
	if len(groups) == 0 {
		return nil
	}
	return n.fsm.View(func(v *store.View) error {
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

func (n *Node) peerStatus(id registry.NodeID, role Role, answer *peerpb.StatusResponse, head uint64) PeerStatus {
	p := PeerStatus{LastContactMS: n.contacts.age(id), Contacts: []PeerContact{}, Shared: []SharedAddress{}, Foreign: []ForeignPeer{}, Limits: []LimitUse{}}
	if answer == nil {
		p.Health, p.Error = HealthDown, "does not answer on its peer port"
		p.Address, _ = n.gossip.Resolve(id)
	} else {
		if len(answer.About) > 0 { // else it is about to start
			if err := json.Unmarshal(answer.About, &p); err != nil {
				n.log.Warn("cannot read the status of a peer: do both run the same version?", "peer", id, "err", err)
			}
		}
		p.Health, p.LastContactMS = HealthOK, 0
		if p.StuckMS > 0 {
			p.Health = HealthStuck
		}
		if head > answer.AppliedIndex {
			p.Lag = head - answer.AppliedIndex
		}
	}
	p.Name, p.ID, p.Role = id.Name(), id, role
	return p
}

// judge fills in state, tolerance and sentence.
func (n *Node) judge(s *Status, leader registry.NodeID) {
	voters, votersUp := 0, 0
	names := map[Health][]string{}
	var joining []string // that do not vote yet
	for _, p := range s.Peers {
		names[p.Health] = append(names[p.Health], p.Name)
		if (p.Role == RoleJoining || p.Role == RoleNonVoter) && !p.NonVoter && p.Health == HealthOK {
			joining = append(joining, p.Name)
		}
		if p.Role == RoleVoter || p.Role == RoleLeader {
			voters++
			if p.Health == HealthOK {
				votersUp++
			}
		}
	}
	can := api.NewVoters(voters, votersUp)
	s.Tolerance = can.CanLose
	var bad []string
	for _, health := range []Health{HealthDown, HealthStuck} {
		if len(names[health]) > 0 {
			bad = append(bad, fmt.Sprintf("%s: %s", health, strings.Join(names[health], ", ")))
		}
	}
	peersUp := fmt.Sprintf("%d of %d peers up", len(s.Peers)-len(names[HealthDown]), len(s.Peers))
	if len(bad) > 0 {
		peersUp += " (" + strings.Join(bad, "; ") + ")"
	}
	switch {
	case n.ClusterID() == "":
		s.State = StateStarting
		waiting := "a cluster"
		if what := n.joiner.waiting.Load(); what != nil {
			waiting = *what
		}
		s.Sentence = fmt.Sprintf("Starting. Waiting for a cluster: %s.", waiting)
	case leader == "" && n.Ready() != nil && time.Since(n.started) < 10*time.Second:
		s.State = StateStarting
		s.Sentence = fmt.Sprintf("Starting. Waiting for a leader; %s.", peersUp)
	case leader == "" || !can.HaveQuorum():
		s.State = StateNoQuorum
		s.Sentence = fmt.Sprintf("No quorum for %s. %s; lookups answer 503, nsqds stay connected.", n.NoQuorumSince().Round(time.Second), peersUp)
	case len(bad) > 0:
		s.State = StateDegraded
		s.Sentence = fmt.Sprintf("Degraded. %s; %s.", peersUp, canLose(s.Tolerance))
		if slices.Contains(names[HealthStuck], s.Leader) {
			s.Sentence += " No change is accepted until another peer leads."
		}
	case len(joining) > 0: // who stopped or replaced another peer now could end the quorum for good
		s.State = StateDegraded
		s.Sentence = fmt.Sprintf("Joining: %s. %s; %s. Wait for Healthy.", strings.Join(joining, ", "), peersUp, canLose(s.Tolerance))
	default:
		s.State = StateHealthy
		s.Sentence = fmt.Sprintf("Healthy. %s; %s.", peersUp, canLose(s.Tolerance))
	}
	if s.LostTopics > 0 && (s.State == StateHealthy || s.State == StateDegraded) {
		s.Sentence += " " + lostSentence(s.LostTopics)
	}
	var foreign []string
	for _, p := range s.Peers {
		for _, other := range p.Foreign {
			foreign = append(foreign, fmt.Sprintf("%s at %s", other.ID.Name(), other.Address))
			if other.InJoin && s.State == StateHealthy {
				s.State, s.Sentence = StateDegraded, "Degraded"+strings.TrimPrefix(s.Sentence, "Healthy")
			}
		}
	}
	if len(foreign) > 0 {
		slices.Sort(foreign)
		s.Sentence += fmt.Sprintf(" Another cluster is in touch: %s.", strings.Join(slices.Compact(foreign), ", "))
	}
}

func canLose(tolerance int) string {
	if tolerance == 0 {
		return "one more failure stops the cluster"
	}
	return fmt.Sprintf("can lose %d", tolerance)
}
