package cluster

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/api"
)

// These aliases export the documents of the HTTP API, which are defined and documented in internal/api.
//
//nolint:revive // Each type is documented at its definition.
type (
	AutopilotServer   = api.AutopilotServer
	AutopilotSettings = api.AutopilotSettings
	AutopilotState    = api.AutopilotState
	ChannelRepair     = api.ChannelRepair
	GapGroup          = api.GapGroup
	PauseGroup        = api.PauseGroup
	PauseState        = api.PauseState
	FileError         = api.FileError
	ForeignPeer       = api.ForeignPeer
	Health            = api.Health
	LimitUse          = api.LimitUse
	PeerContact       = api.PeerContact
	PeerSessions      = api.PeerSessions
	PeerStatus        = api.PeerStatus
	Removal           = api.Removal
	RepairCoverage    = api.RepairCoverage
	Role              = api.Role
	Security          = api.Security
	SharedAddress     = api.SharedAddress
	State             = api.State
	Status            = api.Status
	Transfer          = api.Transfer
	UnreachableNSQD   = api.UnreachableNSQD
	UnverifiedClient  = api.UnverifiedClient
	Voters            = api.Voters
)

// These constants are the values of the aliased types.
const (
	StateHealthy  = api.StateHealthy
	StateDegraded = api.StateDegraded
	StateNoQuorum = api.StateNoQuorum
	StateStarting = api.StateStarting
	RoleLeader    = api.RoleLeader
	RoleVoter     = api.RoleVoter
	RoleNonVoter  = api.RoleNonVoter
	RoleJoining   = api.RoleJoining
	HealthOK      = api.HealthOK
	HealthStuck   = api.HealthStuck
	HealthDown    = api.HealthDown

	PauseStuck     = api.PauseStuck
	PauseRepairing = api.PauseRepairing
	PauseAway      = api.PauseAway
)

// NoQuorumSince is the same as UnavailableFor.
func (a *availability) NoQuorumSince() time.Duration { return a.UnavailableFor() }

// isA316488 reports whether a status comes from build a316488, which claims format 2 but lacks
// FinishDrain and the log index of drain marks. It is the only build that omits tcp_address, and it sends its
// details even in response to a brief request.
func isA316488(status *peerpb.StatusResponse) bool {
	return len(status.GetAbout()) > 0 && !bytes.Contains(status.GetAbout(), []byte(`"tcp_address":`))
}

// canFinishDrains reports whether no member runs build a316488, which would exit on a FinishDrain.
func (n *Node) canFinishDrains(ctx context.Context) bool {
	return !slices.ContainsFunc(slices.Collect(maps.Values(n.peers.statuses(ctx, n.raft.members()))), isA316488)
}
