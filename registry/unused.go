package registry

// Use says whether an nsqd has ever had a name that none has now.
type Use string

// An unused name has one of these uses.
const (
	UseEnded Use = "ended" // An nsqd had the name.
	UseNever Use = "never" // The name was created over HTTP, and no nsqd has registered it since.
	// UseUnknown means that the name was already unused when the cluster began to record this.
	UseUnknown Use = "unknown"
)

// UnusedName is a topic or channel that no nsqd has.
type UnusedName struct {
	Name
	Use Use
	// Since is when the name was created or lost its last nsqd, in Unix milliseconds. It is 0 if that is unknown.
	Since int64
}
