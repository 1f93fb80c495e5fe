package cluster

import (
	"context"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// The poll before an election and the queries of the Application travel inside a StatusRequest, because that is how
// released peers send and expect them.

func electionPollRequest(term uint64) *peerpb.StatusRequest {
	return &peerpb.StatusRequest{PollTerm: term}
}

// Ask sends a query to the Applications of other peers concurrently, and returns the responses by peer. It omits this
// peer, and the peers that do not respond in time. A peer that is still starting responds with a plain status.
//
// If isDecisive is not nil, Ask stops waiting at the first response for which it returns true.
func (n *Node) Ask(
	ctx context.Context, ids []registry.NodeID, req *peerpb.StatusRequest, isDecisive func(*peerpb.StatusResponse) bool,
) map[registry.NodeID]*peerpb.StatusResponse {
	calls := newFanOut(ctx, without(ids, n.ID()), n.timeouts.status,
		func(ctx context.Context, id registry.NodeID) (*peerpb.StatusResponse, error) {
			return n.peers.call(ctx, id, req)
		})
	defer calls.close()
	calls.round(func(responses peerStatuses, _ peerErrors) bool {
		for _, resp := range responses {
			if isDecisive != nil && isDecisive(resp) {
				return true
			}
		}
		return false
	}, 0)
	return calls.statuses
}

// handleQuery passes the query inside a StatusRequest to its owner.
func (n *Node) handleQuery(ctx context.Context, req *peerpb.StatusRequest) *peerpb.StatusResponse {
	if req.PollTerm > 0 {
		return n.failover.handlePoll(ctx, req.PollTerm)
	}
	if resp := n.app.HandleQuery(req); resp != nil {
		return resp
	}
	return n.handleStatus(ctx, statusSize(req.Brief))
}
