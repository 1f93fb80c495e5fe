// Package clients records who uses a peer and with what result, and merges the records of all peers.
//
// The records live only in memory and are bounded in number and size. They hold nothing of a request but its topic,
// its User-Agent and the name of its token. The listeners decide what to record, and package status carries the
// reports.
package clients

import (
	"container/list"
	"errors"
	"hash/maphash"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

const (
	// retention is how long a client is remembered after its last request.
	retention = time.Hour
	// maxInterval is the longest time between two requests that still counts as polling.
	maxInterval = 10 * time.Minute
	// tokenRetention is how long the last use of a token is remembered at least.
	tokenRetention = 30 * 24 * time.Hour

	maxServed    = 30_000
	maxUnknown   = 5_000
	maxRefused   = 5_000
	maxUserAgent = 64 // This is in bytes.
)

// Recorder holds one peer's records. It is safe for concurrent use. A nil Recorder records nothing.
type Recorder struct {
	started     time.Time // All times of records are durations since started.
	seed        maphash.Seed
	validTokens []func() []api.TokenName

	tokensMu sync.Mutex
	tokens   tokenUses

	mu    sync.Mutex
	byKey map[uint64]*list.Element
	// Each result has its own capacity, so that a flood of bad requests cannot evict the consumers that are served.
	served, unknown, refused pool
}

// pool is a list of records that evicts the least recently seen one.
type pool struct {
	capacity int
	records  list.List // records holds *record values, with the most recently seen at the front.
	// overflowed is true if a record was evicted before it expired. lostUntil is when that client was last seen.
	overflowed bool
	lostUntil  time.Duration
}

// record describes a client's latest run of requests that had the same result.
type record struct {
	id          api.ClientID
	result      api.ClientResult
	reason      api.RefusalReason
	requests    int64
	first, last time.Duration
	interval    time.Duration // interval is the longest time between two of the requests.
	tokens      tokenUses     // tokens includes those of earlier runs.
}

// NewRecorder returns an empty Recorder. Each function returns tokens that the peer accepts at the time of the call.
func NewRecorder(validTokens ...func() []api.TokenName) *Recorder {
	return &Recorder{
		validTokens: validTokens,
		started:     time.Now(), seed: maphash.MakeSeed(), byKey: map[uint64]*list.Element{},
		served: pool{capacity: maxServed}, unknown: pool{capacity: maxUnknown}, refused: pool{capacity: maxRefused},
	}
}

func (r *Recorder) elapsed() time.Duration { return time.Since(r.started) }

// key hashes an ID, so that a lookup need not compare strings while it holds the lock. A collision would merge two
// clients, but the seed is secret and the records are few.
func (r *Recorder) key(id api.ClientID) uint64 { return maphash.Comparable(r.seed, id) }

func (r *Recorder) poolOf(result api.ClientResult) *pool {
	switch result {
	case api.ResultRefused:
		return &r.refused
	case api.ResultUnknownTopic:
		return &r.unknown
	}
	return &r.served
}

// Record notes a request. The reason is empty unless the result is a refusal. It does not allocate if the client's
// previous request had the same result.
func (r *Recorder) Record(id api.ClientID, result api.ClientResult, reason api.RefusalReason) {
	r.RecordWithToken(id, result, reason, api.TokenName{})
}

// RecordWithToken is like Record, for a request that may have had a valid token.
func (r *Recorder) RecordWithToken(
	id api.ClientID, result api.ClientResult, reason api.RefusalReason, token api.TokenName,
) {
	if r == nil {
		return
	}
	id = sanitize(id)
	p, key, now := r.poolOf(result), r.key(id), r.elapsed()
	r.mu.Lock()
	defer r.mu.Unlock()
	var tokens tokenUses
	use := tokenUse{name: token, last: now}
	if e := r.byKey[key]; e != nil {
		old := e.Value.(*record)
		switch {
		case now-old.last > maxInterval: // The client starts a new run.
		case old.result == result && old.reason == reason:
			old.requests, old.last, old.interval = old.requests+1, now, max(old.interval, now-old.last)
			old.tokens = old.tokens.with(use, retention)
			p.records.MoveToFront(e)
			return
		case reason.IsNoise() && !old.reason.IsNoise():
			return // A health check must not hide a real client on the same host.
		}
		tokens = old.tokens
		r.removeLocked(e)
	}
	for e := p.records.Back(); e != nil && now-e.Value.(*record).last > retention; e = p.records.Back() {
		r.removeLocked(e)
	}
	if p.records.Len() == p.capacity {
		p.overflowed, p.lostUntil = true, p.records.Back().Value.(*record).last
		r.removeLocked(p.records.Back())
	}
	// The strings may be parts of a large request, which they would keep in memory.
	id.Topic, id.UserAgent = strings.Clone(id.Topic), strings.Clone(id.UserAgent)
	r.byKey[key] = p.records.PushFront(&record{
		id: id, result: result, reason: reason, requests: 1, first: now, last: now, tokens: tokens.with(use, retention),
	})
}

// Refuse notes that a connection from an IP address was refused.
func (r *Recorder) Refuse(kind api.ClientKind, address string, reason api.RefusalReason) {
	r.Record(api.ClientID{Kind: kind, Address: address}, api.ResultRefused, reason)
}

// Admit notes that a connection from an IP address was accepted, which undoes Refuse.
func (r *Recorder) Admit(kind api.ClientKind, address string) {
	r.ForgetRefusal(api.ClientID{Kind: kind, Address: address})
}

// ForgetRefusal removes the record of a client if its latest request was refused.
func (r *Recorder) ForgetRefusal(id api.ClientID) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.byKey[r.key(sanitize(id))]
	if e != nil && e.Value.(*record).result == api.ResultRefused {
		r.removeLocked(e)
	}
}

func (r *Recorder) removeLocked(e *list.Element) {
	old := e.Value.(*record)
	r.poolOf(old.result).records.Remove(e)
	delete(r.byKey, r.key(old.id))
}

// Refusing reports whether any refusal is recent enough that its client may still be active.
func (r *Recorder) Refusing() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	newest := r.refused.records.Front()
	return newest != nil && r.elapsed()-newest.Value.(*record).last <= maxInterval
}

// DisallowedNSQDHosts returns the IP addresses that -tcp-allow-cidr has refused within the time in which an nsqd tries
// three times.
func (r *Recorder) DisallowedNSQDHosts() map[string]bool {
	const window = 45 * time.Second
	r.mu.Lock()
	defer r.mu.Unlock()
	hosts, since := map[string]bool{}, r.elapsed()-window
	for e := r.refused.records.Front(); e != nil && e.Value.(*record).last >= since; e = e.Next() {
		if c := e.Value.(*record); c.id.Kind == api.ClientNSQD && c.reason == api.ReasonAddressRange {
			hosts[c.id.Address] = true
		}
	}
	return hosts
}

// sanitize limits what a client has chosen to a size and form that is safe to keep.
func sanitize(id api.ClientID) api.ClientID {
	id.Topic = safeTopic(id.Topic)
	id.UserAgent = strings.ToValidUTF8(id.UserAgent[:min(len(id.UserAgent), maxUserAgent)], "?")
	return id
}

// safeTopic cuts an invalid name off after its first invalid character. The rest could be a secret from a mistyped URL,
// as in /lookup?topic=orders?token=x.
func safeTopic(topic string) string {
	if topic == "" || registry.ValidName(topic) {
		return topic
	}
	for i, c := range topic {
		if i == registry.MaxNameLength {
			return topic[:i] + "…"
		}
		if !registry.ValidName(string(c)) {
			return topic[:i] + string(c) + "…"
		}
	}
	return topic
}

// HandshakeReason classifies the error of a TLS handshake on the server's side. A client that does not trust the
// certificate sends an alert. If OpenSSL does so before it encrypts, crypto/tls reports a local error instead.
func HandshakeReason(err error) api.RefusalReason {
	if alert, ok := errors.AsType[*net.OpError](err); ok && (alert.Op == "remote error" || alert.Op == "local error") {
		return api.ReasonCertificate
	}
	return api.ReasonBadProtocol
}
