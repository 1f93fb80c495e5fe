package status

import (
	"context"
	"slices"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// FindPendingChannel reports whether any member lists a channel whose REGISTER is not committed yet. If none is found,
// certain says whether all members have responded.
func (r *Reporter) FindPendingChannel(ctx context.Context, name registry.Name) (found, certain bool) {
	if r.cfg.Sessions.HasPendingChannel(name) {
		return true, true
	}
	others := slices.DeleteFunc(r.node.Members(), func(id registry.NodeID) bool { return id == r.node.ID() })
	req := &peerpb.StatusRequest{PendingTopic: name.Topic, PendingChannel: name.Channel}
	responses := r.node.Ask(ctx, others, req, (*peerpb.StatusResponse).GetHasPendingChannel)
	certain = true
	for _, id := range others {
		resp := responses[id]
		if resp.GetHasPendingChannel() {
			return true, true
		}
		certain = certain && resp != nil && resp.HasPendingChannel != nil // A peer that is starting does not say.
	}
	return false, certain
}

// handlePendingChannel responds to another member's FindPendingChannel.
func (r *Reporter) handlePendingChannel(name registry.Name) *peerpb.StatusResponse {
	return &peerpb.StatusResponse{HasPendingChannel: new(r.cfg.Sessions.HasPendingChannel(name))}
}
