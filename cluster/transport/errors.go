package transport

import (
	"errors"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// Errors of calls.
var (
	// ErrUnreachable: the call was surely not delivered, because the peer's
	// address is not known or no connection to it came about.
	ErrUnreachable = errors.New("peer is unreachable")
	// ErrUnknownOutcome: the call may or may not have been delivered and
	// executed; the connection ended or the answer could not be used.
	ErrUnknownOutcome = errors.New("outcome of the call is unknown")
	// ErrRejected: the peer does not know the call, being of an older version,
	// or could not read it; it was not executed.
	ErrRejected = errors.New("peer does not know the call")
	// ErrClosed: Close was called, or the other side refuses all peers.
	ErrClosed = errors.New("peer network is closed")
)

// Refusals of a handshake, wrapped in ErrUnreachable when a call meets them.
var (
	// ErrHandshake: the other side does not speak this protocol, or was silent.
	ErrHandshake = errors.New("handshake failed")
	// ErrCertificate: the other side's certificate is not that of a peer of this
	// cluster, or it has none.
	ErrCertificate = errors.New("certificate is refused")
	// ErrForeignCluster: the two peers belong to different clusters.
	ErrForeignCluster = errors.New("peer belongs to another cluster")
	// ErrWrongPeer: another peer lives at that address.
	ErrWrongPeer = errors.New("another peer answers at that address")
	// ErrOldEpoch: a later start of that peer was seen already.
	ErrOldEpoch = errors.New("a later start of this peer was seen")
	// ErrOldCopy: that peer was seen further than its data were at its start, or has run elsewhere since.
	ErrOldCopy = errors.New("the data of this peer are an old copy")
	// ErrBeforeUpgrade is the ErrOldCopy of a peer that has returned to 0.6.0 and to its data of that time. That
	// release cannot count up to the epochs since, so no restart lets it in.
	ErrBeforeUpgrade = fmt.Errorf("%w from before its upgrade", ErrOldCopy)
	// ErrDuplicateID: another process with the same node id was seen
	// first, so that two are running from copies of one data directory.
	ErrDuplicateID = errors.New("two processes run with one identity")
	// ErrBusy: the peer has as many connections as it takes.
	ErrBusy = errors.New("peer has too many connections")
	// ErrRemoved: the peer was removed from the cluster.
	ErrRemoved = errors.New("peer was removed from the cluster")
	// ErrRemovalCommitted is an ErrRemoved that is certain.
	ErrRemovalCommitted = fmt.Errorf("%w for good", ErrRemoved)
	// ErrNoCluster: raft was asked for while one side has no cluster yet.
	ErrNoCluster = errors.New("peer has no cluster yet")
	// ErrProtocolVersion: the versions have no protocol in common.
	ErrProtocolVersion = errors.New("no common protocol version")
)

// OldPeerError is an ErrProtocolVersion for a peer that is running, does not belong to another cluster, and is older
// than MinRelease.
type OldPeerError struct {
	Node    registry.NodeID
	Version string // Version is the peer's release, or else its protocol.
}

func (e *OldPeerError) Error() string {
	return fmt.Sprintf("%s has %s, and all peers need %s or later", e.Node.Name(), e.Version, MinRelease())
}

func (e *OldPeerError) Unwrap() error { return ErrProtocolVersion }

// refusedBy is what another peer has against this one.
type refusedBy struct {
	node     registry.NodeID
	reason   error
	recovery Recovery
}

// Recovery is what a peer says about the recovery that has given it its cluster. Each duration is 0 if it is unknown.
type Recovery struct {
	Age time.Duration
	// FirstRun is the peer's uptime, if this is its first start since the recovery.
	FirstRun time.Duration
}

// RecoveryIn returns what a peer has said with its refusal. ok is true if the reason was ErrForeignCluster.
func RecoveryIn(err error) (recovery Recovery, ok bool) {
	if r, refused := errors.AsType[*refusedBy](err); refused && errors.Is(r, ErrForeignCluster) {
		return r.recovery, true
	}
	return Recovery{}, false
}

func (r *refusedBy) Error() string { return fmt.Sprintf("refused by %q: %v", r.node, r.reason) }
func (r *refusedBy) Unwrap() error { return r.reason }

// RefusedFor tells whether err says that another peer refused this one for reason. What this
// peer has against another one is the same error, but no refusal.
func RefusedFor(err, reason error) bool {
	var r *refusedBy
	return errors.As(err, &r) && errors.Is(r, reason)
}

// These explain a failed handshake between peers whose TLS settings do not match.
var (
	errOwnCertificate = errors.New("the other peer rejected this peer's certificate; see its log")
	errNeedsTLS       = errors.New("it speaks TLS, and this peer has no certificates")
)

// dialError is an ErrUnreachable that keeps its cause apart from the peer and the address.
type dialError struct {
	node    registry.NodeID
	address string
	cause   error
}

func (e *dialError) Error() string {
	return fmt.Sprintf("%v: %s at %s: %v", ErrUnreachable, e.node, e.address, e.cause)
}

func (e *dialError) Unwrap() []error { return []error{ErrUnreachable, e.cause} }

// TLSFailure returns the reason if a call has failed because of either side's certificate, and "" otherwise.
func TLSFailure(err error) string {
	dial, ok := errors.AsType[*dialError](err)
	if ok && (errors.Is(err, ErrCertificate) || errors.Is(err, errOwnCertificate) || errors.Is(err, errNeedsTLS)) {
		return fmt.Sprintf("%.256s", dial.cause)
	}
	return ""
}
