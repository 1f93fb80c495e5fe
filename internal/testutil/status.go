package testutil

import (
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// HealthyStatus returns the status of the voters a, b and c as seen by a. The leader is b.
func HealthyStatus() *api.Status {
	s := &api.Status{State: api.StateHealthy, ClusterID: "test", SeenBy: "a", Leader: "b", Tolerance: 1, Format: 7}
	for _, name := range []string{"a", "b", "c"} {
		s.Peers = append(s.Peers, api.PeerStatus{
			Name: name, ID: registry.NodeID(name + "-1"), Role: api.RoleVoter, Health: api.HealthOK, Version: "0.1.0",
			Serving: new(true), DiskLow: new(false), FreeDisk: 1 << 30, UptimeMS: 60_000,
			WaitForCommit: "auto", Coverage: &api.RepairCoverage{},
			RepairChannels: new(true), RepairStarting: new(true), ClockOffsetMS: new(int64(0)),
			Security:    &api.Security{LocalAccess: &api.LocalAccess{}},
			HTTPAddress: name + ":4161", TCPAddress: name + ":4160", LogWrites: &api.LogWrites{},
			Limits:   []api.LimitUse{{Of: "topics", Most: 100}},
			Contacts: []api.PeerContact{{ID: "a-1"}, {ID: "b-1"}, {ID: "c-1"}},
		})
	}
	s.Peers[1].Role = api.RoleLeader
	return s
}
