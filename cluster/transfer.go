package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/registry"
)

// TransferHow says how TransferLeadership goes about it.
type TransferHow struct {
	To     string // name or id of a voter, "" for any that is fit
	DryRun bool
}

// TransferLeadership makes a voter the leader. It returns when the new leader
// serves, or when ctx ends.
// Errors: ErrUnknownPeer, ErrAmbiguousName, ErrNotVoter, ErrPeerDown,
// ErrNoSuccessor, ErrOldLeader, ErrNoQuorum.
func (n *Node) TransferLeadership(ctx context.Context, how TransferHow) (t Transfer, err error) {
	t.DryRun = how.DryRun
	req := &peerpb.TransferRequest{DryRun: how.DryRun}
	if how.To != "" {
		id, err := n.peerNamed(how.To)
		if err != nil {
			return t, err
		}
		req.To = string(id)
	}
	first, cancel := n.beforeChange(ctx)
	defer cancel()
	if _, err := n.ReadBarrier(first); err != nil { // else the pause would not be the transfer's
		return t, err
	}
	old, _ := n.leader.current()
	t.Old = old.Name()
	began := time.Now()
	answer, err := askLeader(ctx, n.peer, req, n.configurer.transfer)
	if err != nil {
		return t, err
	}
	if how.DryRun {
		t.New = registry.NodeID(answer.LeaderId).Name()
		t.Sentence = health.DescribeTransfer(t)
		return t, nil
	}
	for {
		if _, err := n.ReadBarrier(ctx); err != nil {
			return t, err
		}
		leader, _ := n.leader.current()
		if t.New = leader.Name(); t.New != "" && (leader != old || leader == registry.NodeID(answer.LeaderId)) {
			break
		}
		n.leader.sleep(ctx, askAgain)
	}
	if t.New != t.Old {
		t.PauseMS = time.Since(began).Milliseconds()
	}
	t.Sentence = health.DescribeTransfer(t)
	return t, nil
}

// HandOver makes another voter the leader if this peer leads, within 3 s and
// until ctx ends. It warns if the others have no quorum. Call it before Close, while
// clients are still served.
func (n *Node) HandOver(ctx context.Context) {
	voters := n.voters()
	others := slices.DeleteFunc(slices.Clone(voters), func(id registry.NodeID) bool { return id == n.id })
	if len(others) == len(voters) || len(others) == 0 {
		return
	}
	if up := len(n.askAll(ctx, others).serving()); up < quorumOf(len(voters)) {
		n.log.Warn("the cluster needs this peer for its quorum: linearizable lookups and changes fail until enough voters are up again", "voters", len(voters), "up", up)
	}
	if n.raft.State() == raft.Leader {
		n.configurer.transfer(ctx, &peerpb.TransferRequest{})
	}
}

// transfer hands over, on the leader.
func (c *configurer) transfer(ctx context.Context, req *peerpb.TransferRequest) *peerpb.TransferResponse {
	answer := &peerpb.TransferResponse{Code: peerpb.Code_CODE_NOT_LEADER}
	if !c.isOpen() || c.raft.State() != raft.Leader {
		return answer
	}
	to := registry.NodeID(req.To)
	if to == c.id {
		answer.Code, answer.LeaderId = peerpb.Code_CODE_OK, req.To
		return answer
	}
	if to, answer.Code = c.successor(ctx, to); answer.Code != peerpb.Code_CODE_OK {
		return answer
	}
	answer.LeaderId = string(to)
	if req.DryRun {
		return answer
	}
	c.log.Info("handing over leadership", "to", to)
	// Raft gives up after an election time-out. With hashicorp/raft #696 a later refusal
	// may last; proposer notices that.
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := awaitFuture(ctx, c.raft.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to))); err != nil {
		c.log.Warn("leadership not handed over: the others elect a leader when this peer stops", "to", to, "err", err)
		answer.Code = peerpb.Code_CODE_UNAVAILABLE
	}
	return answer
}

// successor returns who takes over: the one that is wanted, if it can, or the
// voter that is up with the longest log.
func (c *configurer) successor(ctx context.Context, wanted registry.NodeID) (registry.NodeID, peerpb.Code) {
	voters := c.voters()
	up := c.askAll(ctx, without(voters, c.id))
	switch {
	case wanted == "":
	case !c.servers()[wanted]:
		return "", peerpb.Code_CODE_UNKNOWN_PEER
	case !slices.Contains(voters, wanted):
		return "", peerpb.Code_CODE_NOT_VOTER
	case up.serving()[wanted] == nil:
		return "", peerpb.Code_CODE_PEER_DOWN
	default:
		return wanted, peerpb.Code_CODE_OK
	}
	// If no follower serves, this leader may be the cause, and any of them is worth a try.
	if serving := up.serving(); len(serving) > 0 {
		up = serving
	}
	var best registry.NodeID
	for id, answer := range up {
		if best == "" || answer.LastLogIndex > up[best].LastLogIndex {
			best = id
		}
	}
	if best == "" {
		return "", peerpb.Code_CODE_NO_SUCCESSOR
	}
	return best, peerpb.Code_CODE_OK
}
