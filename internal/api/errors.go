package api

// Error is the body of an error response from a route under /v1/. nsqlookupd's routes send only Message, and put the
// error code there.
type Error struct {
	Code    string `json:"code"`    // Stable error code.
	Message string `json:"message"` // What went wrong, for people.
	Hint    string `json:"hint"`    // How to resolve the error, for people.
	Leader  string `json:"leader"`  // Name of the leader, or empty if none is known.
}

// These are the values of Error.Code.
const (
	CodeAmbiguousName         = "AMBIGUOUS_NAME"
	CodeBodyTooBig            = "BODY_TOO_BIG"
	CodeChannelNotFound       = "CHANNEL_NOT_FOUND"
	CodeConflict              = "CONFLICT"
	CodeConnectionClosed      = "CONNECTION_CLOSED"
	CodeCrossSiteRequest      = "CROSS_SITE_REQUEST"
	CodeDiskLow               = "DISK_LOW"
	CodeLogDeleted            = "LOG_DELETED"
	CodeForbidden             = "FORBIDDEN"
	CodeInternalError         = "INTERNAL_ERROR"
	CodeInvalidAddress        = "INVALID_ADDRESS"
	CodeInvalidArgChannel     = "INVALID_ARG_CHANNEL"
	CodeInvalidArgConsistency = "INVALID_ARG_CONSISTENCY"
	CodeInvalidArgDrain       = "INVALID_ARG_DRAIN"
	CodeInvalidArgIndex       = "INVALID_ARG_INDEX"
	CodeInvalidArgLevel       = "INVALID_ARG_LEVEL"
	CodeInvalidArgLimit       = "INVALID_ARG_LIMIT"
	CodeInvalidArgLines       = "INVALID_ARG_LINES"
	CodeInvalidArgPort        = "INVALID_ARG_PORT"
	CodeInvalidArgState       = "INVALID_ARG_STATE"
	CodeInvalidArgTopic       = "INVALID_ARG_TOPIC"
	CodeInvalidArgWait        = "INVALID_ARG_WAIT"
	CodeInvalidBody           = "INVALID_BODY"
	CodeInvalidRequest        = "INVALID_REQUEST"
	CodeLastVoter             = "LAST_VOTER"
	CodeLimitReached          = "LIMIT_REACHED"
	CodeMethodNotAllowed      = "METHOD_NOT_ALLOWED"
	CodeMissingArgChannel     = "MISSING_ARG_CHANNEL"
	CodeMissingArgNode        = "MISSING_ARG_NODE"
	CodeMissingArgTopic       = "MISSING_ARG_TOPIC"
	CodeNotAVoter             = "NOT_A_VOTER"
	CodeNotFound              = "NOT_FOUND"
	CodeNotReady              = "NOT_READY"
	CodeNoAddress             = "NO_ADDRESS"
	CodeNoQuorum              = "NO_QUORUM"
	CodeNoSuccessor           = "NO_SUCCESSOR"
	CodeNSQDNotFound          = "NSQD_NOT_FOUND"
	CodeOverloaded            = "OVERLOADED"
	CodePeerDown              = "PEER_DOWN"
	CodePeerNotFound          = "PEER_NOT_FOUND"
	CodeStopping              = "STOPPING"
	CodeTLSRequired           = "TLS_REQUIRED"
	CodeTooManyChanges        = "TOO_MANY_CHANGES"
	CodeTooManyNames          = "TOO_MANY_NAMES"
	CodeTooManyWaits          = "TOO_MANY_WAITS"
	CodeTopicNotFound         = "TOPIC_NOT_FOUND"
	CodeUnauthorized          = "UNAUTHORIZED"
	CodeUnknownNetwork        = "UNKNOWN_NETWORK"
	CodeURLTooLong            = "URL_TOO_LONG"
	CodeWouldLoseQuorum       = "WOULD_LOSE_QUORUM"
)
