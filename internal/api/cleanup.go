package api

import "github.com/lookupd/lookupd/registry"

// Name is a topic, or one of its channels.
type Name struct {
	Topic   string `json:"topic"`             // Name of the topic.
	Channel string `json:"channel,omitempty"` // Name of the channel. It is absent if the topic itself is meant.
}

// UnusedPage is the response of GET /v1/unused. It lists the names that no nsqd has.
type UnusedPage struct {
	Names []UnusedName `json:"names"`          // One page of names, sorted by topic. A topic follows its channels.
	Index uint64       `json:"index"`          // Raft log index of the listing. Pass the first page's as `listed_at`.
	Next  string       `json:"next,omitempty"` // The `after` parameter for the next page. Absent on the last page.
}

// UnusedName is a topic or channel that no nsqd has.
type UnusedName struct {
	Name
	// `ended` if an nsqd had the name, `never` if none had, and `unknown` if it was unused before cluster format 4.
	Use registry.Use `json:"use"`
	// Milliseconds since the name lost its last nsqd or was created. It is absent if unknown.
	AgeMS *int64 `json:"age_ms,omitempty"`
}

// MaxSelectionNames is the maximum number of entries in a Selection or a LeftoverSelection.
const MaxSelectionNames = 256

// Selection is the request body of POST /v1/prune and POST /v1/acknowledge.
type Selection struct {
	Names []Name `json:"names"` // Up to 256 topics and channels. They are processed in order.
	// Raft log index of the listing from which the names were chosen. A name that an nsqd has had since is skipped.
	ListedAt uint64 `json:"listed_at"`
}

// Outcome is the response of POST /v1/prune and POST /v1/acknowledge.
type Outcome struct {
	Changed []Name `json:"changed"` // The names that were deleted or acknowledged.
	Skipped []Name `json:"skipped"` // The names that did not meet the conditions.
	Index   uint64 `json:"index"`   // Raft log index of the change.
}
