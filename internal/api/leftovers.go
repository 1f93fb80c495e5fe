package api

import "github.com/lookupd/lookupd/registry"

// MaxLeftoversPerPage is the maximum length of a LeftoversPage. Each page costs a scan of all leftovers, so pages are
// large and clients cannot choose smaller ones. Even with the longest IDs, a page stays below lookupctl's 64 MiB.
const MaxLeftoversPerPage = 25_000

// LeftoversPage is the response of GET /v1/leftovers.
type LeftoversPage struct {
	Leftovers []Leftover `json:"leftovers"` // Up to 25,000 leftovers, sorted by topic and nsqd.
	// Raft log index of the listing. Pass the first page's as `listed_at`.
	Index uint64 `json:"index"`
	Next  string `json:"next,omitempty"` // The `after` parameter for the next page. Absent on the last page.
}

// LeftoverID identifies a Leftover.
type LeftoverID struct {
	Topic string              `json:"topic"` // Name of the topic.
	NSQD  registry.ProducerID `json:"nsqd"`  // ID that the nsqd had. Another host may have taken it since.
}

// Leftover is what the registry keeps about one topic on an nsqd that has left. Without a pause, a gap or opt-outs, it
// only records that the topic had no channel there.
type Leftover struct {
	LeftoverID
	Pause   bool `json:"pause,omitempty"`    // True if channel repair may have left the topic paused on the nsqd.
	Gap     bool `json:"gap,omitempty"`      // True if a repair of the topic has not finished. A pause implies that.
	OptOuts int  `json:"opt_outs,omitempty"` // Number of channels that were deleted on the nsqd. Absent if none.
	// Milliseconds since the nsqd left. It is absent if unknown.
	AgeMS *int64 `json:"age_ms,omitempty"`
}

// LeftoverSelection is the request body of POST /v1/forget.
type LeftoverSelection struct {
	Leftovers []LeftoverID `json:"leftovers"` // Up to 256 leftovers.
	// Raft log index of the listing from which the leftovers were chosen. One that has changed since is skipped.
	ListedAt uint64 `json:"listed_at"`
}

// LeftoverOutcome is the response of POST /v1/forget.
type LeftoverOutcome struct {
	Changed []LeftoverID `json:"changed"` // The leftovers that were forgotten.
	Skipped []LeftoverID `json:"skipped"` // The leftovers that have changed since the listing, or do not exist.
	Index   uint64       `json:"index"`   // Raft log index of the change.
}
