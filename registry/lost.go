package registry

import (
	"cmp"
	"slices"
)

// NSQDState says whether lookups of a topic return an nsqd, and if not, why.
type NSQDState string

// States of an nsqd in a topic.
const (
	IsFound      NSQDState = "found"
	IsTombstoned NSQDState = "tombstoned"
	IsDrained    NSQDState = "drained"
	IsSilent     NSQDState = "silent"
	IsGone       NSQDState = "gone"
	// IsDeleted means that the nsqd gave up the topic while it stayed connected.
	IsDeleted NSQDState = "deleted"
	// IsRepairing means that lookups omit the nsqd for a moment, while the leader creates the topic's channels on it.
	IsRepairing NSQDState = "repairing"
)

// SoonestBack sorts hidden nsqds by how soon lookups return them again, if nobody does anything.
func SoonestBack(a, b NSQDState) int {
	order := []NSQDState{IsTombstoned, IsSilent, IsDrained}
	return cmp.Compare(slices.Index(order, a), slices.Index(order, b))
}

// Departure is the end of the last registration of a topic.
type Departure struct {
	Producer ProducerID
	Index    uint64
	At       int64 // as Past.Ended
}

// Absence explains why lookups return no nsqd for a topic that has had one.
type Absence struct {
	NSQD ProducerID `json:"nsqd"` // ID of the last nsqd that served the topic.
	// What became of it: never `found` or `repairing`. `deleted` means that the topic was deleted on it.
	State NSQDState `json:"state"`
	At    int64     `json:"at"` // Start of the absence in Unix milliseconds, or 0 if unknown.
	// True if the nsqd is connected now. With the state `gone`, it has come back without the topic.
	Connected    bool `json:"connected"`
	Acknowledged bool `json:"acknowledged"` // True if an operator has acknowledged the absence.
	// True if the absence is an incident, because it was neither planned nor acknowledged.
	Lost bool `json:"lost"`
}

// CanAcknowledge reports whether the topic is lost until somebody acts. A silent or tombstoned nsqd still has its
// topics, and either returns to lookups or disconnects.
func (a Absence) CanAcknowledge() bool { return a.Lost && (a.State == IsGone || a.State == IsDrained) }

// LostTopics is a group of lost topics whose Absence has the same nsqd and state.
type LostTopics struct {
	NSQD   ProducerID `json:"nsqd"`   // ID of the last nsqd that had these topics.
	State  NSQDState  `json:"state"`  // Why lookups do not return that nsqd.
	At     int64      `json:"at"`     // When the topics were lost, in Unix milliseconds, or 0 if unknown.
	Topics int        `json:"topics"` // Number of topics.
	First  []string   `json:"first"`  // Names of the first few topics.
	// True if the nsqd is connected now. With the state `gone`, it has come back without the topics.
	Connected bool `json:"connected,omitempty"`
}
