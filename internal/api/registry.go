package api

import (
	"net/url"

	"github.com/lookupd/lookupd/registry"
)

// ProducersPage is the response of GET /v1/producers.
type ProducersPage struct {
	Producers []ProducerState `json:"producers"`
	Next      string          `json:"next,omitempty"` // Pass Next as ?after= to get the next page.
}

// ProducerState describes a registered nsqd and its sessions.
type ProducerState struct {
	ID registry.ProducerID `json:"id"`
	registry.ProducerInfo
	Sessions []ProducerSession `json:"sessions"`
}

// These are the values of ProducerSession.State.
const (
	SessionOpen      = "open"
	SessionSuspended = "suspended" // The nsqd has not sent a ping within -inactive-producer-timeout.
	SessionOrphan    = "orphan"    // The peer that owned the session is down or has restarted.
)

// ProducerSession describes an nsqd's session with one peer.
type ProducerSession struct {
	ID            string   `json:"id"`
	Peer          string   `json:"peer"`
	State         string   `json:"state"`
	EndsInSeconds *float64 `json:"ends_in_seconds,omitempty"` // An orphaned session expires after this time.
	LastPing      *float64 `json:"last_ping_seconds,omitempty"`
	Pending       int      `json:"pending,omitempty"` // Pending counts the changes that are not committed yet.
}

// ProducerTopics is the response of GET /v1/producers/{producer}.
type ProducerTopics struct {
	ProducerState
	Topics    []string      `json:"topics"` // Topics includes the topics for which the nsqd is tombstoned.
	Addresses []SeenAddress `json:"addresses,omitempty"`
}

// SeenAddress is the address at which clients in one network reach an nsqd.
type SeenAddress struct {
	Network string `json:"network"`
	Address string `json:"address"`
}

// Addresses is the response of GET /v1/addresses.
type Addresses struct {
	Addresses []registry.NetworkAddress `json:"addresses"`
}

// NSQDs is the response of GET /v1/nsqds.
type NSQDs struct {
	NSQDs []registry.NSQD     `json:"nsqds"`
	Away  []registry.AwayNSQD `json:"away"` // Away lists the nsqds that are marked for draining but not connected.
}

// Target is one element of the response of GET /v1/prometheus/nsqds. It has the format of Prometheus' HTTP service
// discovery: https://prometheus.io/docs/prometheus/latest/http_sd/
type Target struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// TopicsPage is the response of GET /v1/topics.
type TopicsPage struct {
	Topics  []TopicCounts `json:"topics"`
	Next    string        `json:"next,omitempty"`    // Pass Next as ?after= to get the next page.
	Without *WithoutNSQDs `json:"without,omitempty"` // Without is set only if the request had ?without=.
}

// WithoutNSQDs describes the effect of losing the nsqds that ?without= selects.
type WithoutNSQDs struct {
	NSQDs  int `json:"nsqds"`
	Topics int `json:"topics"` // Topics counts the topics, on this and later pages, that would have no nsqd left.
}

// TopicCounts summarizes one topic in a TopicsPage.
type TopicCounts struct {
	Name       string       `json:"name"`
	Channels   int          `json:"channels"`
	Producers  int          `json:"producers"` // Producers counts the nsqds that a lookup returns.
	Tombstoned int          `json:"tombstoned"`
	Zones      []ZoneCounts `json:"zones"`
	// Absence is set if the topic has had an nsqd and lookups return none now.
	Absence *registry.Absence `json:"absence,omitempty"`
}

// ZoneCounts is the number of a topic's nsqds in one topology zone.
type ZoneCounts struct {
	Zone      string `json:"zone"`
	Producers int    `json:"producers"`
}

// TopicState is the response of GET /v1/topics/{topic}.
type TopicState struct {
	Name      string          `json:"name"`
	Channels  []string        `json:"channels"`
	Producers []TopicProducer `json:"producers"`
	Hidden    []HiddenNSQD    `json:"hidden"`
	Last      *LastNSQD       `json:"last,omitempty"` // Last is set only if the topic has lost all of its nsqds.
	// Absence is set if the topic has had an nsqd and lookups return none now.
	Absence *registry.Absence `json:"absence,omitempty"`
	// MissingChannels has the channels that each nsqd should have and lacks.
	MissingChannels map[registry.ProducerID][]string `json:"missing_channels,omitempty"`
}

// TopicProducer is an nsqd that has registered a topic.
type TopicProducer struct {
	ID registry.ProducerID `json:"id"`
	registry.ProducerInfo
	Tombstoned bool `json:"tombstoned"` // Lookups of the topic omit a tombstoned nsqd.
	Draining   bool `json:"draining"`   // Publishers should stop using a draining nsqd.
}

// HiddenNSQD is an nsqd that has a topic but is omitted from its lookups. State gives the reason.
type HiddenNSQD struct {
	ID registry.ProducerID `json:"id"`
	registry.ProducerInfo
	State registry.NSQDState `json:"state"`
}

// LastNSQD identifies the last nsqd that had a topic, and when it left in Unix milliseconds.
type LastNSQD struct {
	ID   registry.ProducerID `json:"id"`
	Left int64               `json:"left"`
}

// Changes is one message of the GET /v1/events stream. It lists what one log entry changed. A message without changes
// is a bookmark, which only tells the client the current index.
type Changes struct {
	Index   uint64   `json:"index"`
	Changes []Change `json:"changes"`
}

// Change is one change to a topic, a channel or an nsqd.
type Change struct {
	Kind    registry.EventKind  `json:"kind"`
	Topic   string              `json:"topic,omitempty"`
	Channel string              `json:"channel,omitempty"`
	NSQD    registry.ProducerID `json:"nsqd,omitempty"`
	Peer    string              `json:"peer,omitempty"` // Peer names the peer that proposed the change.
}

// History is the response of GET /v1/history. It lists the newest change first.
type History struct {
	Changes []PastChange `json:"changes"`
	// ReachesBack is the time, in Unix milliseconds, since which no change is missing. PeopleReachBack is the same
	// for the changes that were requested over HTTP, which are kept longer. Both are 0 if nothing is recorded.
	ReachesBack     int64 `json:"reaches_back"`
	PeopleReachBack int64 `json:"people_reach_back"`
	// Topic repeats ?topic=. Summarized then counts the omitted runs of changes that may include the topic,
	// because a run names only its first topic.
	Topic      string `json:"topic,omitempty"`
	Summarized int    `json:"summarized,omitempty"`
}

// PastChange is one change, or a run of Count consecutive changes of the same kind. Began, Topic, Channel and Peer
// describe the first change of a run, and Index and At the last. Times are in Unix milliseconds.
type PastChange struct {
	Index   uint64              `json:"index"`
	Began   int64               `json:"began"`
	At      int64               `json:"at"`
	Kind    registry.EventKind  `json:"kind"`
	Count   int                 `json:"count"`
	Topic   string              `json:"topic,omitempty"`
	Channel string              `json:"channel,omitempty"`
	NSQD    registry.ProducerID `json:"nsqd,omitempty"` // NSQD is empty if several nsqds were involved.
	By      string              `json:"by,omitempty"`   // By is the IP address of the HTTP client that made the change.
	Peer    string              `json:"peer"`
	Member  string              `json:"member,omitempty"` // Member names the peer that the change concerns.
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
