package api

import (
	"net/url"

	"github.com/lookupd/lookupd/registry"
)

// ProducersPage is the response of GET /v1/producers.
type ProducersPage struct {
	Producers []ProducerState `json:"producers"`      // One page of nsqds, sorted by ID.
	Next      string          `json:"next,omitempty"` // The `after` parameter for the next page. Absent on the last.
}

// ProducerState describes a registered nsqd and its sessions.
type ProducerState struct {
	ID registry.ProducerID `json:"id"` // Broadcast address and TCP port that the nsqd announces.
	registry.ProducerInfo
	Sessions []ProducerSession `json:"sessions"` // The nsqd's sessions, one for each peer that it has registered with.
}

// These are the values of ProducerSession.State.
const (
	SessionOpen      = "open"
	SessionSuspended = "suspended" // The nsqd has not sent a ping within -inactive-producer-timeout.
	SessionOrphan    = "orphan"    // The peer that owned the session is down or has restarted.
)

// ProducerSession describes an nsqd's session with one peer.
type ProducerSession struct {
	ID   string `json:"id"`   // Unique ID of the session.
	Peer string `json:"peer"` // Name of the peer that owns the session.
	// `suspended` after -inactive-producer-timeout without a ping, and `orphan` if the peer is down or restarted.
	State         string   `json:"state"`
	EndsInSeconds *float64 `json:"ends_in_seconds,omitempty"` // Seconds until an orphaned session expires.
	// Seconds since the last ping. Only the peer that owns the session reports it.
	LastPing *float64 `json:"last_ping_seconds,omitempty"`
	// Number of changes that are not committed yet. Only the peer that owns the session reports it.
	Pending int `json:"pending,omitempty"`
}

// ProducerTopics is the response of GET /v1/producers/{producer}.
type ProducerTopics struct {
	ProducerState
	Topics    []string      `json:"topics"`              // The nsqd's registered topics, even if tombstoned.
	Addresses []SeenAddress `json:"addresses,omitempty"` // The nsqd's address in each network that maps it.
}

// SeenAddress is the address at which clients in one network reach an nsqd.
type SeenAddress struct {
	Network string `json:"network"` // Name or CIDR range of the network.
	Address string `json:"address"` // Host and TCP port at which its clients reach the nsqd.
}

// Addresses is the response of GET /v1/addresses.
type Addresses struct {
	Addresses []registry.NetworkAddress `json:"addresses"` // All address mappings.
}

// NSQDs is the response of GET /v1/nsqds.
type NSQDs struct {
	NSQDs []registry.NSQD     `json:"nsqds"` // The registered nsqds. Those in the requested zone come first.
	Away  []registry.AwayNSQD `json:"away"`  // The nsqds that are marked for draining but are not connected.
}

// Target is one element of the response of GET /v1/prometheus/nsqds. It has the format of Prometheus' HTTP service
// discovery: https://prometheus.io/docs/prometheus/latest/http_sd/
type Target struct {
	Targets []string `json:"targets"` // Host and port of the nsqd's exporter.
	// The labels `nsqd`, `__meta_nsqd_http_address` and `__meta_nsqd_zone`. If several nsqds share the target's host,
	// `nsqd` is that host without a port.
	Labels map[string]string `json:"labels"`
}

// TopicsPage is the response of GET /v1/topics.
type TopicsPage struct {
	Topics  []TopicCounts `json:"topics"`            // One page of topics, sorted by name.
	Next    string        `json:"next,omitempty"`    // The `after` parameter for the next page. Absent on the last.
	Without *WithoutNSQDs `json:"without,omitempty"` // The effect of losing the nsqds that `without` selects.
}

// WithoutNSQDs describes the effect of losing the nsqds that ?without= selects.
type WithoutNSQDs struct {
	NSQDs  int `json:"nsqds"`  // Number of selected nsqds.
	Topics int `json:"topics"` // Number of topics, on this page and later ones, that would have no nsqd left.
}

// TopicCounts summarizes one topic in a TopicsPage.
type TopicCounts struct {
	Name       string       `json:"name"`       // Name of the topic.
	Channels   int          `json:"channels"`   // Number of channels.
	Producers  int          `json:"producers"`  // Number of nsqds that a lookup returns.
	Tombstoned int          `json:"tombstoned"` // Number of nsqds that are tombstoned for the topic.
	Zones      []ZoneCounts `json:"zones"`      // `producers`, broken down by zone.
	// Why lookups return no nsqd. It is present only if the topic has had one.
	Absence *registry.Absence `json:"absence,omitempty"`
}

// ZoneCounts is the number of a topic's nsqds in one topology zone.
type ZoneCounts struct {
	Zone      string `json:"zone"`      // Name of the zone, or empty for nsqds that report none.
	Producers int    `json:"producers"` // Number of the topic's nsqds in the zone.
}

// TopicState is the response of GET /v1/topics/{topic}.
type TopicState struct {
	Name     string   `json:"name"`     // Name of the topic.
	Channels []string `json:"channels"` // The topic's channels, sorted.
	// The nsqds that lookups return, and those that `hidden` lists as `tombstoned` or `repairing`.
	Producers []TopicProducer `json:"producers"`
	Hidden    []HiddenNSQD    `json:"hidden"` // The nsqds that have the topic but are omitted from lookups.
	// The last nsqd that had the topic. It is present only if the topic has lost all of its nsqds.
	Last *LastNSQD `json:"last,omitempty"`
	// Why lookups return no nsqd. It is present only if the topic has had one.
	Absence *registry.Absence `json:"absence,omitempty"`
	// The channels that each nsqd lacks, by its ID. -repair-channels creates them. Absent if none is known.
	MissingChannels map[registry.ProducerID][]string `json:"missing_channels,omitempty"`
}

// TopicProducer is an nsqd that has registered a topic.
type TopicProducer struct {
	ID registry.ProducerID `json:"id"` // Broadcast address and TCP port that the nsqd announces.
	registry.ProducerInfo
	Tombstoned bool `json:"tombstoned"` // True if a tombstone hides the nsqd from lookups of this topic.
	Draining   bool `json:"draining"`   // True if publishers should stop using the nsqd.
}

// HiddenNSQD is an nsqd that has a topic but is omitted from its lookups.
type HiddenNSQD struct {
	ID registry.ProducerID `json:"id"` // Broadcast address and TCP port that the nsqd announces.
	registry.ProducerInfo
	// Why lookups omit the nsqd. `repairing` lasts until the leader has created the topic's channels on it, up to 2 s.
	State registry.NSQDState `json:"state"`
}

// LastNSQD identifies the last nsqd that had a topic.
type LastNSQD struct {
	ID   registry.ProducerID `json:"id"`   // Broadcast address and TCP port of the nsqd.
	Left int64               `json:"left"` // When it left, in Unix milliseconds.
}

// Changes is one message of the GET /v1/events stream. It lists what one log entry changed. A message without changes
// is a bookmark, which only tells the client the current index.
type Changes struct {
	Index   uint64   `json:"index"`   // Raft log index of the changes. Pass it as `since` to resume the stream.
	Changes []Change `json:"changes"` // What the log entry changed. It is empty in a heartbeat.
}

// Change is one change to a topic, a channel or an nsqd.
type Change struct {
	Kind    registry.EventKind  `json:"kind"`              // What happened.
	Topic   string              `json:"topic,omitempty"`   // The affected topic.
	Channel string              `json:"channel,omitempty"` // The affected channel.
	NSQD    registry.ProducerID `json:"nsqd,omitempty"`    // ID of the affected nsqd.
	Peer    string              `json:"peer,omitempty"`    // Name of the peer that proposed the change.
}

// History is the response of GET /v1/history.
type History struct {
	Changes []PastChange `json:"changes"` // Recent changes, newest first.
	// Time in Unix milliseconds since which no change is missing, or 0 if nothing is recorded.
	ReachesBack int64 `json:"reaches_back"`
	// The same for the changes that were made over HTTP, which are kept longer.
	PeopleReachBack int64  `json:"people_reach_back"`
	Topic           string `json:"topic,omitempty"` // The `topic` parameter of the request.
	// Number of omitted entries that may include the topic. An entry names only its first topic.
	Summarized int `json:"summarized,omitempty"`
}

// PastChange is one change, or a run of Count changes of the same kind. Other changes can lie between those of a run.
type PastChange struct {
	Index uint64             `json:"index"` // Raft log index of the last change in this entry.
	Began int64              `json:"began"` // Time of the first change, in Unix milliseconds.
	At    int64              `json:"at"`    // Time of the last change, in Unix milliseconds.
	Kind  registry.EventKind `json:"kind"`  // What happened.
	// Number of changes of this kind that the entry combines. Other changes may have happened between them.
	Count int    `json:"count"`
	Topic string `json:"topic,omitempty"` // Topic of the first change.
	// Channel of the first change.
	Channel string              `json:"channel,omitempty"`
	NSQD    registry.ProducerID `json:"nsqd,omitempty"` // ID of the nsqd involved. It is absent if there were several.
	By      string              `json:"by,omitempty"`   // IP address of the HTTP client that made the change.
	Peer    string              `json:"peer"`           // Name of the peer that proposed the first change.
	// The token from a token file with which the change was made. Only admins see it.
	Token TokenName `json:"token,omitzero"`
	// The user of the peer's host with whose local token the change was made. Only admins see it.
	User string `json:"user,omitempty"`
	// Name of the peer that joined, was removed, became the leader, or from which the cluster was recovered.
	Member string `json:"member,omitempty"`
	// Raft log index of the first change.
	FirstIndex uint64 `json:"first_index,omitempty"`
	// For a deletion of a topic or channel that exists again, the Raft log index at which it was last created.
	RecreatedIndex uint64 `json:"recreated_index,omitempty"`
}

// MaxCreatedChannels is the maximum number of channels in one request to /channel/create.
const MaxCreatedChannels = 100

// ChangePath returns the path that applies a verb such as "create" to a name in nsqd, nsqlookupd and lookupd.
func ChangePath(verb string, name registry.Name) string {
	if name.Channel == "" {
		return "/topic/" + verb + "?topic=" + url.QueryEscape(name.Topic)
	}
	return "/channel/" + verb + "?" + url.Values{"topic": {name.Topic}, "channel": {name.Channel}}.Encode()
}
