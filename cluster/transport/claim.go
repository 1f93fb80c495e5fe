package transport

import (
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/registry"
)

//lint:file-ignore SA1019 Raft sends these fields and no longer reads them, so they can carry something else.

// ClaimField returns the field of a request that carries the result of Config.Claim. A peer of 0.6.0 sends its address
// there. If the request has no such field, the result points to nil.
func ClaimField(request any) *[]byte {
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		return &r.Leader
	case *raft.InstallSnapshotRequest:
		return &r.Leader
	case *raft.RequestVoteRequest:
		return &r.Candidate
	}
	return new([]byte)
}

// attachClaim completes a request. After an error, it must not be sent.
func (t *transport) attachClaim(to raft.ServerID, request any) (err error) {
	if claim := t.network.cfg.Claim; claim != nil {
		*ClaimField(request), err = claim(registry.NodeID(to), request)
	}
	return err
}
