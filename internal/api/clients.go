package api

// UserAgent is the User-Agent header of lookupd's own tools. Peers do not record their requests as those of clients.
const UserAgent = "lookupctl"

// ClientKind says which part of lookupd a client has used.
type ClientKind string

// A consumer has requested /lookup. An HTTP client has requested a list of topics or nsqds, or was refused before its
// request was read. The other two kinds have connected to the TCP port and the peer port. With ReasonWrongPort, the
// kind follows the client's protocol instead, and a consumer is any client that takes lookupd for an nsqd.
const (
	ClientConsumer ClientKind = "consumer"
	ClientHTTP     ClientKind = "http"
	ClientNSQD     ClientKind = "nsqd"
	ClientPeer     ClientKind = "peer"
)

// ClientKinds lists all values of ClientKind.
var ClientKinds = []ClientKind{ClientConsumer, ClientHTTP, ClientNSQD, ClientPeer}

// ClientResult is the outcome of a client's request.
type ClientResult string

// ResultServed is the successful result of a request that names no topic.
const (
	ResultRefused      ClientResult = "refused"
	ResultUnknownTopic ClientResult = "unknown_topic"
	ResultUnavailable  ClientResult = "unavailable"
	ResultFound        ClientResult = "found"
	ResultServed       ClientResult = "served"
)

// ClientResults lists all values of ClientResult, with the most severe first.
var ClientResults = []ClientResult{ResultRefused, ResultUnknownTopic, ResultUnavailable, ResultFound, ResultServed}

// RefusalReason says why a peer has refused a client.
type RefusalReason string

// docs/clients.md explains the reasons.
const (
	ReasonNoToken      RefusalReason = "no_token"
	ReasonWrongToken   RefusalReason = "wrong_token"
	ReasonPlainHTTP    RefusalReason = "plain_http"
	ReasonCertificate  RefusalReason = "certificate"
	ReasonAddressRange RefusalReason = "address_range"
	ReasonLimit        RefusalReason = "limit"
	ReasonBadRequest   RefusalReason = "bad_request"
	ReasonWrongPort    RefusalReason = "wrong_port"
	ReasonOtherCluster RefusalReason = "other_cluster"
	ReasonIdentity     RefusalReason = "identity"
	ReasonWrongPeer    RefusalReason = "wrong_peer"
	ReasonBadProtocol  RefusalReason = "bad_protocol"
)

// IsNoise reports whether healthy installations have refusals with this reason. Port scans and TCP health checks do not
// speak a port's protocol, and peers keep dialing the address of a peer that is being replaced.
func (r RefusalReason) IsNoise() bool { return r == ReasonBadProtocol || r == ReasonWrongPeer }

// ClientID holds all that lookupd knows to tell clients apart. Processes that agree in all fields count as one client.
type ClientID struct {
	Kind      ClientKind `json:"kind"`
	Address   string     `json:"address"` // Address is the source IP address, without a port.
	Topic     string     `json:"topic,omitempty"`
	UserAgent string     `json:"user_agent,omitempty"`
}

// Client describes the latest requests of a client. Its times are ages, so the clocks of the peers need not agree.
type Client struct {
	ClientID
	Result ClientResult  `json:"result"`
	Reason RefusalReason `json:"reason,omitempty"`
	// Requests counts the consecutive requests with this result. The first was SinceMS ago, and the last LastMS ago.
	Requests int64 `json:"requests"`
	SinceMS  int64 `json:"since_ms"`
	LastMS   int64 `json:"last_ms"`
	// Active is false once the client has missed several of its usual polls.
	Active bool `json:"active"`
	// Persistent is true if the client keeps retrying and no peer serves it.
	Persistent bool     `json:"persistent"`
	Peers      []string `json:"peers"`                // Peers names the peers that the client has contacted.
	RefusedBy  []string `json:"refused_by,omitempty"` // RefusedBy names those that refused its latest request.
}

// Coverage says whether a list of clients has all that a peer has seen.
type Coverage string

// CoverageOverflow means that the peer had to evict records that had not expired yet.
const (
	CoverageComplete   Coverage = "complete"
	CoverageOverflow   Coverage = "overflow"
	CoverageNoResponse Coverage = "no_response"
	CoverageOldRelease Coverage = "old_release"
)

// ClientSource describes what one peer has contributed to a list of clients.
type ClientSource struct {
	Peer     string   `json:"peer"`
	Coverage Coverage `json:"coverage"`
	CoversMS int64    `json:"covers_ms"` // CoversMS is how far back the peer's records have no gaps.
}

// Clients is the response of GET /v1/clients.
type Clients struct {
	Clients   []Client       `json:"clients"`   // Clients is sorted by result as in ClientResults, then by ID.
	Truncated bool           `json:"truncated"` // Truncated is true if more clients match than the limit allows.
	Complete  bool           `json:"complete"`  // Complete is true if all sources have CoverageComplete.
	Sources   []ClientSource `json:"sources"`
}

// RefusedClients is the part of Status that summarizes the persistently refused clients. It has no addresses, because
// those need admin access.
type RefusedClients struct {
	Refusals []Refusal `json:"refusals,omitempty"`
	// RefusalsIncomplete is true if a peer may refuse clients that Refusals does not count.
	RefusalsIncomplete bool `json:"refusals_incomplete,omitempty"`
}

// Refusal counts the clients of one kind that keep being refused for one reason.
type Refusal struct {
	Kind    ClientKind    `json:"kind"`
	Reason  RefusalReason `json:"reason"`
	Clients int           `json:"clients"`
	SinceMS int64         `json:"since_ms"`
	Peers   []string      `json:"peers"`
	Topics  []string      `json:"topics,omitempty"` // Topics has up to 100 of the topics that the clients ask for.
}
