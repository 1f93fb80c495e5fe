package api

// These are the names of the server-sent events of GET /v1/watch.
const (
	WatchEventList      = "list"      // The data is a WatchList.
	WatchEventChange    = "change"    // The data is a WatchChange.
	WatchEventHeartbeat = "heartbeat" // The data is an empty object.
)

// WatchedNSQD is what a client needs to use an nsqd. The watch of a topic sends only the address.
type WatchedNSQD struct {
	Address  string `json:"address"`             // Host and TCP port at which the client reaches the nsqd.
	HTTPPort int    `json:"http_port,omitempty"` // HTTP port at the same host. Only publishers get it.
	Zone     string `json:"zone,omitempty"`      // The nsqd's `-topology-zone`. Only publishers get it.
	Draining bool   `json:"draining,omitempty"`  // True if publishers should leave the nsqd. Only they get it.
}

// WatchList is the first message of the GET /v1/watch stream.
type WatchList struct {
	NSQDs []WatchedNSQD `json:"nsqds"`           // All nsqds, sorted by address.
	Stale bool          `json:"stale,omitempty"` // True if the list may be out of date.
}

// WatchChange is a message of the GET /v1/watch stream that changes the client's list.
type WatchChange struct {
	// The nsqds that are new, or that replace the one with the same address.
	Updated []WatchedNSQD `json:"updated,omitempty"`
	Removed []string      `json:"removed,omitempty"` // Addresses of the nsqds that have left the list.
	Stale   bool          `json:"stale,omitempty"`   // True if the list may be out of date after this change.
}
