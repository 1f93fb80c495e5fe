package api

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// State summarizes the health of the whole cluster.
type State string

// A cluster is in one of these states.
const (
	StateHealthy  State = "healthy"
	StateDegraded State = "degraded"
	StateNoQuorum State = "no_quorum"
	StateStarting State = "starting"
)

// Role is a peer's role in Raft.
type Role string

// A peer has one of these roles. A joining peer is known through gossip, but is not in the Raft configuration yet.
const (
	RoleLeader   Role = "leader"
	RoleVoter    Role = "voter"
	RoleNonVoter Role = "non-voter"
	RoleJoining  Role = "joining"
)

// Health is the condition of one peer, as observed by the peer that reports the status.
type Health string

// A peer is down if it does not respond to status requests, and stuck if it responds but cannot serve clients.
const (
	HealthOK    Health = "ok"
	HealthStuck Health = "stuck"
	HealthDown  Health = "down"
)

// NoQuorumMode is a value of the -on-no-quorum flag.
type NoQuorumMode string

// Without a quorum, lookups either fail with status 503 or return local data that is marked as stale.
const (
	NoQuorumError NoQuorumMode = "error"
	NoQuorumStale NoQuorumMode = "stale"
)

// Status is the response of GET /v1/status. It describes the cluster as the peer named in SeenBy sees it.
type Status struct {
	Sentence    string `json:"sentence"`
	State       State  `json:"state"`
	SeenBy      string `json:"seen_by"`
	ClusterID   string `json:"cluster_id"`
	ClusterName string `json:"cluster_name"`
	Version     string `json:"version"`
	Format      int    `json:"format"` // Format is the version of the replicated data, which every peer must support.
	Leader      string `json:"leader"` // Leader is the leader's name, or empty if no leader is known.
	Term        uint64 `json:"term"`
	Index       uint64 `json:"index"`      // Index is the last log index that the responding peer has applied.
	StateHash   string `json:"state_hash"` // StateHash is the hexadecimal hash of the registry at Index.
	// StatesDifferAt is the log index at which this peer's state hash differed from another peer's. It is 0 if the
	// latest comparison found no difference.
	StatesDifferAt uint64          `json:"states_differ_at"`
	Tolerance      int             `json:"tolerance"` // Tolerance is how many more voters can fail without an outage.
	Counts         registry.Counts `json:"counts"`
	// LostTopics counts the topics that once had an nsqd, but for which lookups now return none, unless that was
	// planned or acknowledged. Lost groups them by their last nsqd and has at most ten entries.
	LostTopics int                   `json:"lost_topics"`
	Lost       []registry.LostTopics `json:"lost,omitempty"`
	// StrandedNSQDs counts the nsqds that were connected only to peers that are no longer members, as after a recovery.
	StrandedNSQDs int `json:"stranded_nsqds,omitempty"`
	ChannelRepair
	RefusedClients
	Peers []PeerStatus `json:"peers"` // Peers is sorted by name, then by ID.
}

// PeerStatus describes one peer. Peers also exchange it with each other, so a field has its zero value if the peer is
// down or runs a release that predates the field. Lists of nsqds and of foreign peers have at most ten entries.
type PeerStatus struct {
	Name        string          `json:"name"`
	ID          registry.NodeID `json:"id"`
	Role        Role            `json:"role"`
	Health      Health          `json:"health"`
	Address     string          `json:"address"`      // Address is the host and port that other peers dial.
	HTTPAddress string          `json:"http_address"` // HTTPAddress is the HTTP address advertised to nsqds.
	TCPAddress  string          `json:"tcp_address"`  // TCPAddress is the address at which nsqds register.
	NonVoter    bool            `json:"non_voter"`    // NonVoter is true if the peer was started with -non-voter.
	Lag         uint64          `json:"lag"`          // Lag counts the committed entries that it has yet to apply.
	// LastContactMS is the time since the peer last responded to the reporting peer, or -1 if it never has.
	LastContactMS int64  `json:"last_contact_ms"`
	Version       string `json:"version"`
	// Serving reports whether the peer can serve linearizable reads and commit writes. It is nil if that is unknown.
	// If it is false, UnavailableMS says for how long.
	Serving       *bool        `json:"serving,omitempty"`
	UnavailableMS int64        `json:"unavailable_ms,omitempty"`
	OnNoQuorum    NoQuorumMode `json:"on_no_quorum,omitempty"`
	// RepairChannels is the peer's -repair-channels. It is nil if that is unknown.
	RepairChannels *bool `json:"repair_channels,omitempty"`
	// Coverage says which nsqds the peer could not repair. It is nil without -repair-channels, or if that is unknown.
	Coverage *RepairCoverage `json:"coverage,omitempty"`
	// WaitForCommit is the peer's -wait-for-commit. It is empty if that is unknown.
	WaitForCommit string `json:"wait_for_commit,omitempty"`
	// BootstrapExpect is the peer's -bootstrap-expect, which may be outdated if the cluster has been scaled.
	BootstrapExpect int `json:"bootstrap_expect,omitempty"`
	// ClockOffsetMS is how far the peer's clock is at least ahead of the reporting peer's, or behind if it is
	// negative. It is nil if that is unknown.
	ClockOffsetMS *int64 `json:"clock_offset_ms,omitempty"`
	PeerSessions
	// Refusing reports whether the peer has refused a client in the last 10 minutes. It is nil if that is unknown.
	Refusing *bool `json:"refusing,omitempty"`
	// DiskLow reports whether the peer rejects new topics and channels for lack of disk space. It is nil if unknown.
	DiskLow  *bool  `json:"disk_low,omitempty"`
	FreeDisk uint64 `json:"free_disk"` // FreeDisk is the free space in the data directory, in bytes.
	// DiskProblem says why the peer's next snapshot would fail, apart from free space. DiskLow is true then.
	DiskProblem string `json:"disk_problem,omitempty"`
	// LogWrites is nil if it is unknown.
	LogWrites *LogWrites `json:"log_writes,omitempty"`
	// SlowWrites counts the Raft log writes of the last 10 minutes that took more than half a second.
	SlowWrites int             `json:"slow_writes"`
	UptimeMS   int64           `json:"uptime_ms"`
	StuckMS    int64           `json:"stuck_ms"` // StuckMS is how long the peer has made no progress.
	Security   *Security       `json:"security"`
	Contacts   []PeerContact   `json:"contacts"` // Contacts lists this peer and the peers that have responded to it.
	Shared     []SharedAddress `json:"shared"`
	// WithoutChannels lists the nsqds that created a topic without fetching its channels from this peer.
	WithoutChannels []registry.ProducerID `json:"without_channels,omitempty"`
	Foreign         []ForeignPeer         `json:"foreign"`
	Limits          []LimitUse            `json:"limits"`
	Error           string                `json:"error,omitempty"` // Error says why the peer does not serve.
	// TLSError is set if the peer counts as down because it and the reporting peer reject each other's TLS setup.
	TLSError string `json:"tls_error,omitempty"`
}

// LogWrites describes a peer's writes to the Raft log in the last 5 minutes.
type LogWrites struct {
	Count  int   `json:"count"`
	MeanMS int64 `json:"mean_ms"`
}

// ForeignPeer is a member of another cluster that has contacted this one.
type ForeignPeer struct {
	ID        registry.NodeID `json:"id"`
	ClusterID string          `json:"cluster_id"`
	Address   string          `json:"address"` // Address is the foreign peer's gossip address.
	InJoin    bool            `json:"in_join"` // InJoin is true if -join lists it, so one cluster was intended.
}

// BelongsWith reports whether f was meant to be in one cluster with peers. Either -join names it, or it is a member
// that seems to be down, as a recovered peer is for the peers that it has left behind.
func (f ForeignPeer) BelongsWith(peers []PeerStatus) bool {
	return f.InJoin || slices.ContainsFunc(peers, func(p PeerStatus) bool {
		return p.ID == f.ID && p.Role != RoleJoining && p.Health == HealthDown
	})
}

// PeerSessions describes the nsqd sessions of one peer.
type PeerSessions struct {
	Sessions     int   `json:"sessions"`
	Pending      int   `json:"pending"`        // Pending counts the registrations that are not committed yet.
	PendingMS    int64 `json:"pending_ms"`     // PendingMS is the age of the oldest uncommitted registration.
	Orphans      int   `json:"orphans"`        // Orphans counts the sessions left behind when the peer went down.
	OrphansEndMS int64 `json:"orphans_end_ms"` // OrphansEndMS is the time until the orphaned sessions expire.
	// Missing lists the nsqds that are no longer registered but are still running.
	Missing []registry.ProducerID `json:"missing,omitempty"`
	// Refused counts the pending registrations that wait because a limit is reached.
	Refused int `json:"refused,omitempty"`
	// Unverified is sorted with the longest wait first. It is empty unless -wait-for-commit is auto.
	Unverified []UnverifiedClient `json:"unverified,omitempty"`
	// Waiting has the other clients that wait for commits, or did so until they were verified. They have no Reason.
	Waiting []UnverifiedClient `json:"waiting,omitempty"`
	// UnlistedTopics counts the topics whose lookups omit nsqds of the peer because of a deletion. Unlisted has at most
	// ten of them, the oldest deletion first.
	UnlistedTopics int             `json:"unlisted_topics,omitempty"`
	Unlisted       []UnlistedTopic `json:"unlisted,omitempty"`
}

// UnlistedTopic is a topic that was deleted in lookupd, but that connected nsqds still have.
type UnlistedTopic struct {
	Topic string              `json:"topic"`
	NSQDs int                 `json:"nsqds"`
	First registry.ProducerID `json:"first"`  // First is the lowest ID of those nsqds.
	AgeMS int64               `json:"age_ms"` // AgeMS is the time since the peer noticed the deletion.
	// Recent is true while nsqadmin may still be deleting the topic on the nsqds.
	Recent bool `json:"recent"`
	// Relisted is true if the deletion is being undone, which waits for a PING of each nsqd.
	Relisted bool `json:"relisted"`
}

// UnverifiedClient is a connected client that waits for each commit, because the peer could not verify that it is an
// nsqd.
type UnverifiedClient struct {
	Producer registry.ProducerID `json:"producer"`
	Reason   string              `json:"reason"`    // Reason may quote the client's HTTP response.
	WaitedMS int64               `json:"waited_ms"` // WaitedMS is its total wait during the initial registration.
	// Names counts the topics and channels whose commits the client would wait for if it connected again.
	Names int `json:"names,omitempty"`
}

// RepairCoverage describes the registered nsqds whose HTTP API a peer has not reached since they connected.
type RepairCoverage struct {
	Unchecked   int               `json:"unchecked"`       // Unchecked counts those for which no attempt has finished.
	Unreachable int               `json:"unreachable"`     // Unreachable counts those whose latest attempt failed.
	First       []UnreachableNSQD `json:"first,omitempty"` // First lists some of the unreachable ones, sorted by ID.
}

// UnreachableNSQD is an nsqd whose HTTP API a peer cannot reach.
type UnreachableNSQD struct {
	Producer registry.ProducerID `json:"producer"`
	Reason   string              `json:"reason"` // Reason may quote the HTTP response from the nsqd's source address.
}

// PeerContact records how long ago the peer with this ID last responded to a status request.
type PeerContact struct {
	ID    registry.NodeID `json:"id"`
	AgeMS int64           `json:"age_ms"`
}

// SharedAddress reports two nsqds that announce the same address. First and Second each hold the host name and the
// source address of one of them.
type SharedAddress struct {
	Producer registry.ProducerID `json:"producer"`
	First    string              `json:"first"`
	Second   string              `json:"second"`
}

// LimitUse reports the current usage of a limited resource.
type LimitUse struct {
	Of   string `json:"of"` // Of names the resource in the plural, such as "topics".
	Used int    `json:"used"`
	Most int    `json:"most"`
}

// Share returns the fraction of the limit that is in use.
func (l LimitUse) Share() float64 { return float64(l.Used) / float64(l.Most) }

// Security describes how a peer's ports are protected.
type Security struct {
	Exposed   bool `json:"exposed"` // Exposed is true if the peer or gossip port listens on a non-loopback address.
	PeerTLS   bool `json:"peer_tls"`
	GossipKey bool `json:"gossip_key"`
	// CertificateEnds and HTTPCertificateEnds are the expiry times of the peer and HTTP certificates, in Unix seconds.
	// They are 0 if there is no such certificate.
	CertificateEnds     int64 `json:"certificate_ends"`
	HTTPCertificateEnds int64 `json:"http_certificate_ends"`
	// CertificateLifetimeMS and HTTPCertificateLifetimeMS are their validity periods. They are 0 if a CA expires
	// first, and in older releases.
	CertificateLifetimeMS     int64       `json:"certificate_lifetime_ms,omitempty"`
	HTTPCertificateLifetimeMS int64       `json:"http_certificate_lifetime_ms,omitempty"`
	FileErrors                []FileError `json:"file_errors,omitempty"`
}

// FileError explains why a peer cannot reload a certificate, key or token file.
type FileError struct {
	Setting string `json:"setting"` // Setting is the flag that names the file, without the leading dash.
	Error   string `json:"error"`
}
