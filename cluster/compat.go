package cluster

import (
	"github.com/lookupd/lookupd/internal/api"
)

// These aliases export the documents of the HTTP API, which are defined and documented in internal/api.
//
//nolint:revive // Each type is documented at its definition.
type (
	AutopilotServer   = api.AutopilotServer
	AutopilotSettings = api.AutopilotSettings
	AutopilotState    = api.AutopilotState
	FileError         = api.FileError
	ForeignPeer       = api.ForeignPeer
	Health            = api.Health
	LimitUse          = api.LimitUse
	PeerContact       = api.PeerContact
	PeerSessions      = api.PeerSessions
	PeerStatus        = api.PeerStatus
	Removal           = api.Removal
	Role              = api.Role
	Security          = api.Security
	SharedAddress     = api.SharedAddress
	State             = api.State
	Status            = api.Status
	Transfer          = api.Transfer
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
)
