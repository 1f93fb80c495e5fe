// Package api defines lookupd's HTTP API: its paths, headers, error codes and JSON documents. The server and lookupctl
// both use it, so a client does not have to import the server.
//
// Users' programs and the peers of other releases depend on the JSON names and values, but not on the Go names.
// Fields named Sentence, What, Impact and Next are for people to read, and programs must not parse them.
// The comment of each JSON field is published in docs/schema, so it refers to other fields by their JSON names.
package api

import "time"

// UnknownAge is the age that a stale response reports if the peer has not been up to date since it started.
const UnknownAge = 365 * 24 * time.Hour

// These paths are the routes that nsqlookupd also serves.
const (
	PathPing           = "/ping"
	PathInfo           = "/info"
	PathLookup         = "/lookup"
	PathTopics         = "/topics"
	PathChannels       = "/channels"
	PathNodes          = "/nodes"
	PathDebug          = "/debug"
	PathPprof          = "/debug/pprof"
	PathTopicCreate    = "/topic/create"
	PathTopicDelete    = "/topic/delete"
	PathTopicTombstone = "/topic/tombstone"
	PathChannelCreate  = "/channel/create"
	PathChannelDelete  = "/channel/delete"
)

// These paths are the routes that only lookupd serves. To address one item of a collection, append a slash and the
// item's escaped name.
const (
	PathLivez          = "/livez"
	PathReadyz         = "/readyz"
	PathMetrics        = "/metrics"
	PathStatus         = "/v1/status"
	PathCheck          = "/v1/check"
	PathClients        = "/v1/clients"
	PathAutopilot      = "/v1/autopilot"
	PathProducers      = "/v1/producers"
	PathV1Topics       = "/v1/topics"
	PathNSQDs          = "/v1/nsqds"
	PathTargets        = "/v1/prometheus/nsqds"
	PathHistory        = "/v1/history"
	PathEvents         = "/v1/events"
	PathWatch          = "/v1/watch"
	PathAddresses      = "/v1/addresses"
	PathPeers          = "/v1/peers"
	PathLeaderTransfer = "/v1/leader/transfer"
	PathSnapshot       = "/v1/snapshot"
	PathSnapshotSaved  = "/v1/snapshot/saved"
	PathRestored       = "/v1/snapshot/restored"
	PathImport         = "/v1/import"
	PathUnused         = "/v1/unused"
	PathPrune          = "/v1/prune"
	PathAcknowledge    = "/v1/acknowledge"
	PathLeftovers      = "/v1/leftovers"
	PathForget         = "/v1/forget"
	PathConfig         = "/v1/config"
	PathLogLevel       = "/v1/log-level"
	PathLogs           = "/v1/logs"
	PathBundle         = "/v1/bundle"
)

// HeaderToken is a request header that holds a token. It is the alternative to "Authorization: Bearer" for clients of a
// gateway that needs that header for itself. Peers of 0.6.0 ignore it.
const HeaderToken = "Lookupd-Token"

// lookupd adds these headers to its responses.
const (
	HeaderError  = "X-Lookupd-Error"    // HeaderError holds the error code of a 503 response.
	HeaderIndex  = "X-Lookupd-Index"    // HeaderIndex holds the Raft log index that the response reflects.
	HeaderLeader = "X-Lookupd-Leader"   // HeaderLeader holds the leader's name, or "none".
	HeaderLimit  = "X-Lookupd-Limit"    // HeaderLimit describes the limit that has refused a request, for people.
	HeaderStale  = "X-Lookupd-Stale-Ms" // HeaderStale marks a stale response and holds its maximum age.
)
