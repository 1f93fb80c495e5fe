package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
)

// Package transport refuses the peers whose release is too old. This file decides when this peer must exit instead.

// MinRelease returns the oldest release whose peers can be in a cluster with this one.
func MinRelease() string { return transport.MinRelease() }

// checkOldVoters returns ErrOldMember if so many voters run an old release that the others are no quorum. This peer was
// then upgraded too early. A voter that has not responded may run any release, so a cluster that could serve without
// its old members never stops because of them, not even while all its peers restart.
func checkOldVoters(voters []registry.NodeID, errs peerErrors) error {
	old := oldPeers(voters, errs)
	if len(old) == 0 || len(voters)-len(old) >= quorumOf(len(voters)) {
		return nil
	}
	return oldMemberError(old)
}

// checkOldCluster is checkOldVoters for a new peer, which does not know the voters. It returns ErrOldMember if all
// members that it has asked run an old release.
func checkOldCluster(errs peerErrors) error {
	old := oldPeers(slices.Collect(maps.Keys(errs)), errs)
	if len(old) == 0 || len(old) < len(errs) {
		return nil
	}
	return oldMemberError(old)
}

func oldPeers(ids []registry.NodeID, errs peerErrors) (old []*transport.OldPeerError) {
	for _, id := range slices.Sorted(slices.Values(ids)) {
		if err, ok := errors.AsType[*transport.OldPeerError](errs[id]); ok {
			old = append(old, err)
		}
	}
	return old
}

func oldMemberError(old []*transport.OldPeerError) error {
	var versions []string
	for _, peer := range old {
		versions = append(versions, peer.Node.Name()+" has "+peer.Version)
	}
	return fmt.Errorf("%w: %s", ErrOldMember, strings.Join(versions, ", "))
}

// checkRelease requests a peer's status, because the handshake alone does not show a release before 0.6.0.
func (p *peerClient) checkRelease(ctx context.Context, id registry.NodeID) error {
	return p.net.Call(ctx, id, &peerpb.StatusRequest{Brief: true}, &peerpb.StatusResponse{})
}

// callSupported sends a request only after checkRelease has passed, so that an old peer cannot make this one a member.
func (p *peerClient) callSupported(ctx context.Context, id registry.NodeID, req, resp proto.Message) error {
	if err := p.checkRelease(ctx, id); err != nil {
		return err
	}
	return p.net.Call(ctx, id, req, resp)
}

// isOld reports whether a peer is known to run an old release. It returns false if the peer does not respond in time.
func (p *peerClient) isOld(ctx context.Context, id registry.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, p.timeouts.status)
	defer cancel()
	return errors.As(p.checkRelease(ctx, id), new(*transport.OldPeerError))
}
