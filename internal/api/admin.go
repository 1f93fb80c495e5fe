package api

import "github.com/lookupd/lookupd/registry"

// AutopilotState is the response of GET /v1/autopilot. It comes from the autopilot that runs on the leader.
type AutopilotState struct {
	Sentence         string            `json:"sentence"`
	Healthy          bool              `json:"healthy"`
	FailureTolerance int               `json:"failure_tolerance"`
	Leader           string            `json:"leader"`
	Servers          []AutopilotServer `json:"servers"` // Servers is sorted by name, then by ID.
	Settings         AutopilotSettings `json:"settings"`
}

// AutopilotServer describes one peer in AutopilotState.
type AutopilotServer struct {
	Name       string          `json:"name"`
	ID         registry.NodeID `json:"id"`
	Status     string          `json:"status"` // Status is "alive" or "failed", according to gossip.
	Role       Role            `json:"role"`
	NeverVotes bool            `json:"never_votes"` // NeverVotes is true if the peer was started with -non-voter.
	Healthy    bool            `json:"healthy"`
	StableMS   int64           `json:"stable_ms"` // StableMS is the time since Healthy last changed.
	// LastContactMS is the time since the peer's last contact with the leader, or -1 if it has had none.
	LastContactMS int64  `json:"last_contact_ms"`
	LastTerm      uint64 `json:"last_term"`
	LastIndex     uint64 `json:"last_index"`
}

// AutopilotSettings is autopilot's configuration. CleanupDeadServers and MinQuorum come from the leader's
// -cleanup-dead-peers and -bootstrap-expect flags. The other values are constants.
type AutopilotSettings struct {
	CleanupDeadServers     bool   `json:"cleanup_dead_servers"`
	LastContactThresholdMS int64  `json:"last_contact_threshold_ms"`
	MaxTrailingLogs        uint64 `json:"max_trailing_logs"`
	MinQuorum              int    `json:"min_quorum"`
	ServerStabilizationMS  int64  `json:"server_stabilization_ms"`
}

// Voters counts the voters of a cluster, how many of them are up, and how many more can fail without losing the quorum.
type Voters struct {
	Voters  int `json:"voters"`
	Up      int `json:"up"`
	CanLose int `json:"can_lose"`
}

// NewVoters computes the failure tolerance from the total number of voters and the number that are up.
func NewVoters(total, up int) Voters {
	return Voters{Voters: total, Up: up, CanLose: max(up-(total/2+1), 0)}
}

// HaveQuorum reports whether a majority of the voters is up.
func (v Voters) HaveQuorum() bool { return v.Up > v.Voters/2 }

// Removal is the response of DELETE /v1/peers/{name}. In a dry run, it describes what the removal would do.
type Removal struct {
	Sentence  string          `json:"sentence"`
	Name      string          `json:"name"`
	ID        registry.NodeID `json:"id"`
	Before    Voters          `json:"before"`
	After     Voters          `json:"after"`
	HasQuorum bool            `json:"has_quorum"` // HasQuorum is true if the remaining peers have a quorum.
	DryRun    bool            `json:"dry_run"`
	// HandedOverTo names the new leader if the removed peer was the leader.
	HandedOverTo string `json:"handed_over_to,omitempty"`
	Index        uint64 `json:"index,omitempty"` // Index is the log index of the new Raft configuration.
}

// Transfer is the response of POST /v1/leader/transfer. In a dry run, it describes what the transfer would do.
type Transfer struct {
	Sentence string `json:"sentence"`
	Old      string `json:"old"`
	New      string `json:"new"`
	PauseMS  int64  `json:"pause_ms"` // PauseMS is the time from the request until the new leader served a read.
	DryRun   bool   `json:"dry_run"`
}

// Setting is one configuration value of a running peer.
type Setting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Origin says where the value came from: "flag", "environment NAME", "file PATH", "default" or "PUT /v1/log-level".
	Origin string `json:"origin"`
}

// Settings is the response of GET /v1/config. It lists the settings of the peer named in SeenBy, sorted by name.
type Settings struct {
	SeenBy   string    `json:"seen_by"`
	Version  string    `json:"version"`
	Settings []Setting `json:"settings"`
}

// LogLevel is the response of PUT /v1/log-level.
type LogLevel struct {
	Level  string `json:"level"`
	Before string `json:"before"`
}

// MaxImportChanges is the maximum number of topics and channels that one Import may create or delete.
const MaxImportChanges = 256

// Import is the request body of POST /v1/import.
type Import struct {
	Create []ImportTopic `json:"create"`
	Delete []ImportTopic `json:"delete"` // An entry without channels deletes the whole topic.
}

// ImportTopic names a topic and some of its channels.
type ImportTopic struct {
	Topic    string   `json:"topic"`
	Channels []string `json:"channels"`
}

// Imported is the response of POST /v1/import.
type Imported struct {
	Changed   int    `json:"changed"`
	Unchanged int    `json:"unchanged"` // Unchanged counts the names that were already in the requested state.
	Index     uint64 `json:"index"`
}
