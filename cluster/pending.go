package cluster

import (
	"context"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// FindPendingChannel reports whether any member lists a channel whose REGISTER is not committed yet. If none is found,
// certain says whether all members have responded.
func (r *reporter) FindPendingChannel(ctx context.Context, name registry.Name) (found, certain bool) {
	if r.cfg.HasPendingChannel(name) {
		return true, true
	}
	ctx, cancel := context.WithTimeout(ctx, r.peers.timeouts.status)
	defer cancel()
	others := r.raft.memberSet()
	delete(others, r.self.id)
	responses := make(chan *bool, len(others))
	for id := range others {
		go func() {
			var resp peerpb.StatusResponse
			if r.peers.net.Call(ctx, id, pendingChannelRequest(name), &resp) != nil {
				resp.Reset()
			}
			responses <- resp.HasPendingChannel
		}()
	}
	certain = true
	for range others {
		pending := <-responses
		if pending != nil && *pending {
			return true, true
		}
		certain = certain && pending != nil
	}
	return false, certain
}

// handlePendingChannel responds to another member's FindPendingChannel.
func (r *reporter) handlePendingChannel(name registry.Name) *peerpb.StatusResponse {
	pending := r.cfg.HasPendingChannel(name)
	return &peerpb.StatusResponse{HasPendingChannel: &pending}
}
