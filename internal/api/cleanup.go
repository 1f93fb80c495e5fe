package api

import "github.com/lookupd/lookupd/registry"

// Name is a topic, or one of its channels.
type Name struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel,omitempty"`
}

// UnusedPage is the response of GET /v1/unused. It lists the names that no nsqd has, by topic, and each topic after
// its channels.
type UnusedPage struct {
	Names []UnusedName `json:"names"`
	Index uint64       `json:"index"`          // Index is the log index of the listing, for Selection.ListedAt.
	Next  string       `json:"next,omitempty"` // Pass Next as ?after= to get the next page.
}

// UnusedName is a topic or channel that no nsqd has.
type UnusedName struct {
	Name
	Use registry.Use `json:"use"` // Use is "ended" if an nsqd had the name, "never" if none had, or "unknown".
	// AgeMS is the time since the name lost its last nsqd or was created. It is nil if that is unknown.
	AgeMS *int64 `json:"age_ms,omitempty"`
}

// MaxSelectionNames is the maximum number of names in one Selection.
const MaxSelectionNames = 256

// Selection is the request body of POST /v1/prune and POST /v1/acknowledge.
type Selection struct {
	Names []Name `json:"names"` // Names are processed in order.
	// ListedAt is the log index of the listing from which the names were chosen. A name that an nsqd has had since
	// is skipped.
	ListedAt uint64 `json:"listed_at"`
}

// Outcome is the response of POST /v1/prune and POST /v1/acknowledge.
type Outcome struct {
	Changed []Name `json:"changed"` // Changed lists the names that were deleted or acknowledged.
	Skipped []Name `json:"skipped"` // Skipped lists the names that did not meet the conditions.
	Index   uint64 `json:"index"`
}
