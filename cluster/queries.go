package cluster

import (
	"context"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// Three queries travel inside a StatusRequest, because that is how the peers of 0.4.0 to 0.5.4 send and expect them.
// Package status builds the third, which is about clients.

func electionPollRequest(term uint64) *peerpb.StatusRequest {
	return &peerpb.StatusRequest{PollTerm: term}
}

func pendingChannelRequest(name registry.Name) *peerpb.StatusRequest {
	return &peerpb.StatusRequest{PendingTopic: name.Topic, PendingChannel: name.Channel}
}

// handleQuery passes the query inside a StatusRequest to the part of the Node that owns it.
func (n *Node) handleQuery(ctx context.Context, req *peerpb.StatusRequest) *peerpb.StatusResponse {
	switch {
	case req.PollTerm > 0:
		return n.failover.handlePoll(ctx, req.PollTerm)
	case len(req.ClientsQuery) > 0:
		return n.status.HandleClients(req.ClientsQuery)
	case req.PendingChannel != "":
		return n.handlePendingChannel(registry.Name{Topic: req.PendingTopic, Channel: req.PendingChannel})
	}
	return n.handleStatus(ctx, statusSize(req.Brief))
}
