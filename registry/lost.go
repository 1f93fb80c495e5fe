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
	NSQD  ProducerID `json:"nsqd"`  // NSQD is the last nsqd that served the topic.
	State NSQDState  `json:"state"` // State says what became of it. It is never IsFound or IsRepairing.
	// At is the start of the absence in Unix milliseconds, or 0 if that is unknown.
	At int64 `json:"at"`
	// Connected reports whether the nsqd is connected now. With IsGone, it has come back without the topic.
	Connected    bool `json:"connected"`
	Acknowledged bool `json:"acknowledged"`
	// Lost reports whether the absence is an incident, because it was neither planned nor acknowledged.
	Lost bool `json:"lost"`
}

// CanAcknowledge reports whether the topic is lost until somebody acts. A silent or tombstoned nsqd still has its
// topics, and either returns to lookups or disconnects.
func (a Absence) CanAcknowledge() bool { return a.Lost && (a.State == IsGone || a.State == IsDrained) }

// LostTopics is a group of lost topics whose Absence has the same nsqd and state.
type LostTopics struct {
	NSQD   ProducerID `json:"nsqd"`
	State  NSQDState  `json:"state"`
	At     int64      `json:"at"` // when it left, in Unix milliseconds; 0 if it is still there
	Topics int        `json:"topics"`
	First  []string   `json:"first"` // names of some
	// Connected reports whether the nsqd is connected now.
	Connected bool `json:"connected,omitempty"`
}
