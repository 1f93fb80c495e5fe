package api

import "github.com/lookupd/lookupd/registry"

// AutopilotState is the response of GET /v1/autopilot. It comes from the autopilot that runs on the leader.
type AutopilotState struct {
	Sentence         string            `json:"sentence"`          // Summary for people. Do not parse it.
	Healthy          bool              `json:"healthy"`           // True if all peers are healthy.
	FailureTolerance int               `json:"failure_tolerance"` // How many voters can fail without quorum loss.
	Leader           string            `json:"leader"`            // Name of the leader.
	Servers          []AutopilotServer `json:"servers"`           // All peers, sorted by name and then by ID.
	Settings         AutopilotSettings `json:"settings"`          // Autopilot's configuration.
}

// AutopilotServer describes one peer in AutopilotState.
type AutopilotServer struct {
	Name       string          `json:"name"`        // Name of the peer.
	ID         registry.NodeID `json:"id"`          // Unique ID of the peer.
	Status     string          `json:"status"`      // Whether gossip considers the peer alive.
	Role       Role            `json:"role"`        // Role of the peer in Raft.
	NeverVotes bool            `json:"never_votes"` // True if the peer was started with -non-voter.
	// True if the peer is alive, served at the leader's latest check, and does not lag.
	Healthy bool `json:"healthy"`
	// Milliseconds since this leader first checked the peer. It does not restart when `healthy` changes.
	StableMS int64 `json:"stable_ms"`
	// Milliseconds since the peer's last contact with the leader, or -1 if it has had none.
	LastContactMS int64  `json:"last_contact_ms"`
	LastTerm      uint64 `json:"last_term"`  // Raft term of the peer's last log entry.
	LastIndex     uint64 `json:"last_index"` // Index of the peer's last log entry.
}

// AutopilotSettings is autopilot's configuration. The values that name no flag are constants.
type AutopilotSettings struct {
	CleanupDeadServers bool `json:"cleanup_dead_servers"` // The leader's -cleanup-dead-peers.
	// A peer is unhealthy after this many milliseconds without contact with the leader.
	LastContactThresholdMS int64 `json:"last_contact_threshold_ms"`
	// A peer is unhealthy if it lags by more than this many log entries.
	MaxTrailingLogs uint64 `json:"max_trailing_logs"`
	// Cleanup never leaves fewer voters than this. It is the leader's -bootstrap-expect.
	MinQuorum int `json:"min_quorum"`
	// A new peer becomes a voter if it is healthy and its `stable_ms` has reached this many milliseconds.
	ServerStabilizationMS int64 `json:"server_stabilization_ms"`
}

// Voters counts the voters of a cluster.
type Voters struct {
	Voters  int `json:"voters"`   // Number of voters.
	Up      int `json:"up"`       // Number of voters that are up.
	CanLose int `json:"can_lose"` // Number of voters that can fail without losing the quorum.
}

// NewVoters computes the failure tolerance from the total number of voters and the number that are up.
func NewVoters(total, up int) Voters {
	return Voters{Voters: total, Up: up, CanLose: max(up-(total/2+1), 0)}
}

// HaveQuorum reports whether a majority of the voters is up.
func (v Voters) HaveQuorum() bool { return v.Up > v.Voters/2 }

// Removal is the response of DELETE /v1/peers/{name}. In a dry run, it describes what the removal would do.
type Removal struct {
	Sentence     string          `json:"sentence"`                 // Summary for people. Do not parse it.
	Name         string          `json:"name"`                     // Name of the removed peer.
	ID           registry.NodeID `json:"id"`                       // Unique ID of the removed peer.
	Before       Voters          `json:"before"`                   // The voters before the removal.
	After        Voters          `json:"after"`                    // The voters after the removal.
	HasQuorum    bool            `json:"has_quorum"`               // True if the remaining peers have a quorum.
	DryRun       bool            `json:"dry_run"`                  // True if nothing was changed.
	HandedOverTo string          `json:"handed_over_to,omitempty"` // The new leader's name, if the peer was the leader.
	Index        uint64          `json:"index,omitempty"`          // Raft log index of the new configuration.
}

// Transfer is the response of POST /v1/leader/transfer. In a dry run, it describes what the transfer would do.
type Transfer struct {
	Sentence string `json:"sentence"` // Summary for people. Do not parse it.
	Old      string `json:"old"`      // Name of the previous leader.
	New      string `json:"new"`      // Name of the new leader.
	PauseMS  int64  `json:"pause_ms"` // Milliseconds from the request until the new leader served a read.
	DryRun   bool   `json:"dry_run"`  // True if nothing was changed.
}

// Setting is one configuration value of a running peer.
type Setting struct {
	Name  string `json:"name"`  // Name of the setting.
	Value string `json:"value"` // Its current value.
	// Source of the value: `flag`, `environment NAME`, `file PATH`, `default` or `PUT /v1/log-level`.
	Origin string `json:"origin"`
}

// Settings is the response of GET /v1/config.
type Settings struct {
	SeenBy   string    `json:"seen_by"`  // Name of the responding peer.
	Version  string    `json:"version"`  // Its version of lookupd.
	Settings []Setting `json:"settings"` // All settings, sorted by name.
}

// LogLevel is the response of PUT /v1/log-level.
type LogLevel struct {
	Level  string `json:"level"`  // The new log level.
	Before string `json:"before"` // The previous log level.
}

// MaxImportChanges is the maximum number of topics and channels that one Import may create or delete.
const MaxImportChanges = 256

// Import is the request body of POST /v1/import.
type Import struct {
	Create []ImportTopic `json:"create"` // Topics and channels to create.
	Delete []ImportTopic `json:"delete"` // Channels to delete. An entry without channels deletes the whole topic.
}

// ImportTopic names a topic and some of its channels.
type ImportTopic struct {
	Topic    string   `json:"topic"`    // Name of the topic.
	Channels []string `json:"channels"` // Names of channels in the topic.
}

// Imported is the response of POST /v1/import.
type Imported struct {
	Changed   int    `json:"changed"`   // Number of topics and channels that were created or deleted.
	Unchanged int    `json:"unchanged"` // Number of topics and channels that were already in the requested state.
	Index     uint64 `json:"index"`     // Raft log index of the import.
}
