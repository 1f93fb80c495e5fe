package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/registry"
)

// askAgain is the pause before a request goes to a leader again.
const askAgain = 50 * time.Millisecond

func quorumOf(voters int) int { return voters/2 + 1 }

// RemoveHow says how RemovePeer goes about it.
type RemoveHow struct {
	DryRun bool
	Force  bool // although the rest would have no quorum
}

// RemovePeer takes a peer, given by name or id, out of the configuration for
// good: its id never comes back. It returns once that is committed, or when ctx
// ends. A leader hands over first. Errors: ErrUnknownPeer, ErrAmbiguousName,
// ErrWouldLoseQuorum unless forced, ErrLastVoter, ErrNoSuccessor, ErrOldLeader,
// ErrNoQuorum; with the last one it may have been done.
func (n *Node) RemovePeer(ctx context.Context, name string, how RemoveHow) (Removal, error) {
	id, err := n.peerNamed(name)
	if err != nil {
		return Removal{}, err
	}
	r := Removal{Name: id.Name(), ID: id, DryRun: how.DryRun}
	request := &peerpb.RemoveRequest{NodeId: string(id), Force: how.Force, DryRun: true}
	first, cancel := n.beforeChange(ctx)
	defer cancel()
	answer, err := askLeader(first, n.peer, request, n.configurer.remove)
	fillRemoval(&r, answer)
	if err != nil || how.DryRun {
		return r, err
	}
	request.DryRun = false
	for {
		answer, err = askLeader(ctx, n.peer, request, n.configurer.remove)
		if !errors.Is(err, errLeads) {
			break
		}
		handOver, err := n.TransferLeadership(ctx, TransferHow{})
		if err != nil {
			return r, err
		}
		r.HandedOverTo = handOver.New
	}
	if errors.Is(err, ErrUnknownPeer) { // an attempt before, whose answer was lost, did it
		return r, nil
	}
	if err != nil {
		return r, err
	}
	fillRemoval(&r, answer)
	return r, nil
}

// beforeChange bounds what comes before a change of the cluster, and changes nothing: a leader
// that is not found within some elections will not be there soon.
func (p *peer) beforeChange(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, time.Duration(p.cfg.RaftTiming*float64(5*raftTimeout)))
}

// fillRemoval copies the leader's voter counts into r. A response without counts leaves r unchanged.
func fillRemoval(r *Removal, answer *peerpb.RemoveResponse) {
	if answer.GetBefore() == nil {
		return
	}
	voters := func(v *peerpb.Voters) Voters { return api.NewVoters(int(v.GetAll()), int(v.GetUp())) }
	r.Before, r.After, r.Index = voters(answer.Before), voters(answer.After), answer.Index
	r.HasQuorum = r.After.HaveQuorum()
	r.Sentence = health.DescribeRemoval(*r)
}

// peerNamed finds a peer of the configuration by its id or, if only one has it,
// its name.
func (n *Node) peerNamed(name string) (registry.NodeID, error) {
	var found []registry.NodeID
	for _, s := range n.raft.GetConfiguration().Configuration().Servers {
		switch id := registry.NodeID(s.ID); name {
		case string(id):
			return id, nil
		case id.Name():
			found = append(found, id)
		}
	}
	switch len(found) {
	case 0:
		return "", fmt.Errorf("%w: %.128q", ErrUnknownPeer, name)
	case 1:
		return found[0], nil
	}
	return "", fmt.Errorf("%w: %s: %v", ErrAmbiguousName, name, found)
}

// answered is what askLeader reads of an answer.
type answered[T any] interface {
	*T
	proto.Message
	GetCode() peerpb.Code
}

// errLeads: the leader is to be removed and hands over first.
var errLeads = errors.New("it leads")

// askLeader puts a request to the leader, which may be this peer, until one
// answers it or ctx ends: ErrNoQuorum. It asks again if a peer does not lead any more,
// or does not know how the request ended. A refusal is an error.
func askLeader[Q proto.Message, T any, R answered[T]](ctx context.Context, p *peer, req Q, here func(context.Context, Q) R) (answer R, err error) {
	for {
		leader, _ := p.leader.current()
		switch leader {
		case "":
			err = errors.New("no leader is known")
		case p.id:
			answer, err = here(ctx, req), nil
		default:
			answer = new(T)
			err = p.net.Call(ctx, leader, req, answer)
		}
		if errors.Is(err, transport.ErrRejected) {
			return answer, fmt.Errorf("%w: %s", ErrOldLeader, leader.Name())
		}
		if err == nil {
			switch code := answer.GetCode(); code {
			case peerpb.Code_CODE_OK:
				return answer, nil
			case peerpb.Code_CODE_NOT_LEADER, peerpb.Code_CODE_NOT_READY, peerpb.Code_CODE_UNAVAILABLE:
				err = fmt.Errorf("%s: %v", leader.Name(), code)
			default:
				return answer, cmp.Or(refusals[code], fmt.Errorf("the leader answers %v", code))
			}
		}
		p.leader.sleep(ctx, askAgain)
		if ctx.Err() != nil || p.stopping() {
			return answer, fmt.Errorf("%w: %w", ErrNoQuorum, err)
		}
	}
}

// refusals are what the leader answers if it changes nothing.
var refusals = map[peerpb.Code]error{
	peerpb.Code_CODE_UNKNOWN_PEER:      ErrUnknownPeer,
	peerpb.Code_CODE_WOULD_LOSE_QUORUM: ErrWouldLoseQuorum,
	peerpb.Code_CODE_REFUSED:           ErrLastVoter,
	peerpb.Code_CODE_NOT_VOTER:         ErrNotVoter,
	peerpb.Code_CODE_PEER_DOWN:         ErrPeerDown,
	peerpb.Code_CODE_NO_SUCCESSOR:      ErrNoSuccessor,
	peerpb.Code_CODE_LEADS:             errLeads,
}

const (
	askWhetherRemovedEvery = time.Second
	// leaderlessBefore is how long this peer must have been without a leader to
	// ask: an election is shorter.
	leaderlessBefore = 2 * time.Second
)

// watchRemoval ends the process once this peer was removed from its cluster, or runs with old data.
// It does not learn that reliably from raft: a follower may never get the entry that removes it,
// and may get one that is never committed. So a peer without a leader asks all that may be
// members now. It is enough if one of them knows the removal to be committed. It is committed, too,
// if a majority of the other voters has a configuration without this peer: the new one has the
// same voters but for this peer.
func (n *Node) watchRemoval(ctx context.Context) {
	if n.leader.absentFor() < leaderlessBefore {
		return
	}
	others := slices.DeleteFunc(n.voters(), func(id registry.NodeID) bool { return id == n.id })
	asked := n.servers()
	for _, m := range n.gossip.Alive() {
		asked[m.ID] = asked[m.ID] || m.ClusterID == n.ClusterID()
	}
	maps.DeleteFunc(asked, func(id registry.NodeID, ask bool) bool { return !ask || id == n.id })
	answers, refusals := n.ask(ctx, slices.Collect(maps.Keys(asked)))
	if err := n.oldCopy(refusals); err != nil {
		n.cfg.OnFatal(err)
		return
	}
	var removedBy []registry.NodeID // of the voters
	var certain registry.NodeID
	for id := range asked {
		if transport.RefusedFor(refusals[id], transport.ErrRemoved) || answers[id].GetRemoved() {
			if slices.Contains(others, id) {
				removedBy = append(removedBy, id)
			}
			if transport.RefusedFor(refusals[id], transport.ErrRemovalCommitted) || answers[id].GetRemovalCommitted() {
				certain = id
			}
		}
	}
	if certain != "" {
		removedBy = []registry.NodeID{certain}
	}
	if certain != "" || len(removedBy) >= quorumOf(len(others)) {
		n.cfg.OnFatal(fmt.Errorf("%w (confirmed by %s)", ErrRemoved, membership.Names(removedBy)))
	}
}
