package transport

import (
	"context"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/registry"
)

// Config says who this peer is and whom it talks to. Node, ClusterID, Address,
// Resolve, Logger and Handler must be set. The functions are called from many
// goroutines and must not block.
type Config struct {
	Node registry.NodeID
	// Epoch is this start of the peer, and PreviousEpoch the one before it according to its data.
	Epoch, PreviousEpoch uint64
	// Began, if set, returns how far this peer's data went at this start. It returns zero once that no longer matters,
	// because the peer has caught up with a leader.
	Began func() Progress
	// AcceptsOldData, if set, reports whether peers that have gone back are admitted instead of getting ErrOldCopy.
	AcceptsOldData func() bool
	// Recovery, if set, returns what peers of other clusters learn with their refusal.
	Recovery func() Recovery
	// ClusterID returns "" while the peer is fresh. It changes once at most.
	ClusterID func() string
	// Stack opens all connections. The default is the kernel's.
	Stack netstack.Stack
	// Address is what Open listens on.
	Address string
	// Advertise is the host:port that others dial, or "" for the listener's.
	Advertise string
	// Resolve returns a peer's advertised address.
	Resolve func(registry.NodeID) (addr string, ok bool)
	// ResolveIP, if set, returns an address with a peer's last known IP, or "". That IP is dialed in addition to an
	// advertised name, at the advertised port.
	ResolveIP func(registry.NodeID) (addr string)
	// Refuse, if set, reports whether a peer was removed from the cluster.
	Refuse func(registry.NodeID) bool
	// RefuseAll, if set, reports whether every inbound handshake must fail with ErrClosed, unless it has another fault.
	RefuseAll func() bool
	// Committed reports whether the configuration that Refuse looks at is committed.
	Committed func() bool
	Handler   Handler
	Logger    *slog.Logger
	// OnHandshake, if set, receives the outcome of each inbound handshake. err is nil if it has succeeded.
	OnHandshake func(from net.Addr, err error)
	// WrapInbound, if set, wraps each accepted TCP connection before anything is read from it.
	WrapInbound func(net.Conn) net.Conn
	// OnWrongPeer, if set, receives the cluster ID of a caller that expected another peer here, and that peer's ID.
	// It is called only for Raft connections, because other requests also go to peers that are not members.
	OnWrongPeer func(cluster string, expected registry.NodeID)

	// Epochs is the highest epoch of each peer that earlier runs have seen. New
	// copies it.
	Epochs map[registry.NodeID]uint64
	// SawEpoch, if set, is told of each epoch of a peer of this cluster that is
	// above all before it. Calls may come out of order.
	SawEpoch func(registry.NodeID, uint64)
	// ActiveAt has the address that each peer advertised when it last showed progress to earlier runs. New copies it.
	ActiveAt map[registry.NodeID]string
	// SawActive, if set, is told of each change to ActiveAt.
	SawActive func(node registry.NodeID, address string)

	// Claim, if set, is called with each request of Raft before it is sent. Its result goes into the
	// request's ClaimField. After an error, nothing is sent.
	Claim func(to registry.NodeID, request any) ([]byte, error)

	// What follows lets guard.go see the state that raft's requests would
	// change; a check whose function is nil is not made.

	// Admit is called with each valid request before Raft receives it. Unlike the other
	// functions it may block until ctx is done. If it returns an error, the sender gets that.
	Admit func(ctx context.Context, from registry.NodeID, request any) error
	// Term returns raft's current term: terms far above it are refused.
	Term func() uint64
	// Leader returns the peer that raft takes for the leader, "" for none: only
	// that one may ask for an election at once.
	Leader func() registry.NodeID
	// Member reports whether a peer is in raft's latest configuration: only those
	// does a leader try to reach again and again.
	Member func(registry.NodeID) bool
	// Applied returns the highest index that is applied here. It ought to count
	// what raft knows to be committed as applied: raft queues such entries for
	// the state machine, and a snapshot would come after them. A snapshot that
	// ends below it is answered but not installed.
	Applied func() uint64
	// WaitApplied, if set, blocks until this peer has applied the entry at index, or ctx is done. It enables the
	// leader's commit notices.
	WaitApplied func(ctx context.Context, index uint64) error
	// SentAgain, if set, is told that a peer needs a newer snapshot than this one has.
	SentAgain func()
	// Room returns an error unless a snapshot of so many bytes fits on the disk.
	Room func(snapshot int64) error
	// CheckEntry returns an error for an entry that was damaged on its way. Raft
	// must not see it: it has cut its log before it stores what it was sent.
	CheckEntry func(*raft.Log) error

	// Certificates, if set, makes every connection mutual TLS. It returns the current certificates, and the same
	// pointer until they change.
	Certificates func() *secrets.Certificates

	// RaftTimeout bounds each read and write of a raft RPC; 0 means 5 s.
	RaftTimeout time.Duration
	// RaftLogger takes the lines of raft's transport; nil drops them.
	RaftLogger hclog.Logger
}
