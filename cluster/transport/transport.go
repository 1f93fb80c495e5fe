package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

const raftMaxPool = 3 // idle connections per peer

// transport is raft's transport. It embeds the struct, not the interface, to
// keep the optional methods: pre-vote and close.
//
// The embedded one makes requests only. Each connection that came in has one of
// its own (see receive), so that it is known for each request who sent it: what
// a request itself says of that is not proven.
type transport struct {
	*raft.NetworkTransport
	network *Network
	checked chan raft.RPC
	sent    sync.Map // end of the last snapshot that each peer got
	notices *commitNotices
}

// InstallSnapshot tells Config.SentAgain when a peer gets the same snapshot again: it has newer data, and
// ignores this one. Raft would send it for ever.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.attachClaim(id, args); err != nil {
		return err
	}
	if last, _ := t.sent.Swap(id, args.LastLogIndex); last == args.LastLogIndex && t.network.cfg.SentAgain != nil {
		t.network.cfg.SentAgain()
		select {
		case <-time.After(sendAgainAfter):
		case <-t.network.ctx.Done():
		}
	}
	return t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
}

const sendAgainAfter = 100 * time.Millisecond

var (
	_ raft.Transport   = (*transport)(nil)
	_ raft.WithPreVote = (*transport)(nil)
	_ raft.WithClose   = (*transport)(nil)
)

func newTransport(n *Network) *transport {
	return &transport{
		NetworkTransport: newNetworkTransport(n.cfg, newStreamLayer(n)), network: n, checked: make(chan raft.RPC),
		notices: newCommitNotices(),
	}
}

func newNetworkTransport(cfg Config, s *streamLayer) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:          s,
		MaxPool:         raftMaxPool,
		MaxRPCsInFlight: 1, // no pipelines: they can hang (hashicorp/raft #612)
		Timeout:         cfg.RaftTimeout,
		Logger:          cfg.RaftLogger,
	})
}

// SetHeartbeatHandler does nothing, so that heartbeats go through raft's main
// loop. The fast path changes term and state beside it, and committed logs can
// differ then (hashicorp/raft #695); may go when a release has its fix.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntries tries again while the peer cannot be reached, as long as this
// node leads in the request's term. Raft itself would wait up to 10 s after an
// error, and nothing wakes it when the peer is back (raft 1.8.0, replicateTo);
// until then that peer could serve no read. Heartbeats have a wait of their own
// and must fail, for the leader's lease.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	heartbeat := args.PrevLogEntry == 0 && len(args.Entries) == 0 && args.LeaderCommitIndex == 0
	needsNotice := len(args.Entries) > 0 && t.network.cfg.WaitApplied != nil
	if needsNotice {
		t.notices.replace(id, pendingNotice{})
	}
	for {
		err := errSilent
		if !t.network.silent.Load() {
			err = t.sendEntries(id, target, args, resp)
		}
		if err == nil && resp.Success {
			t.network.Saw(registry.NodeID(id), progressOf(args))
			if needsNotice {
				t.scheduleNotice(id, target, args)
			}
		}
		if err == nil || heartbeat || !errors.Is(err, ErrUnreachable) || !t.network.mayLead(args.Term, registry.NodeID(id)) {
			return err
		}
		select {
		case <-t.network.ctx.Done():
			return err
		case <-time.After(redialBackoff):
		}
	}
}

// sendEntries makes one attempt.
func (t *transport) sendEntries(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	if err := t.attachClaim(id, args); err != nil {
		return err
	}
	return t.NetworkTransport.AppendEntries(id, target, args, resp)
}

var errSilent = fmt.Errorf("%w: this one is stuck and leaves the leadership to others", ErrUnreachable)

// progressOf is what a leader has on disk that sends a request, and a follower that took it.
func progressOf(r *raft.AppendEntriesRequest) Progress {
	return Progress{r.Term, r.PrevLogEntry + uint64(len(r.Entries))}
}

// prepareElection closes the pooled connections before an election without a pre-vote. Raft requests each vote only
// once, and a connection from before a voter's restart would fail.
func (t *transport) prepareElection() { t.CloseStreams() }

// RequestVote implements raft.Transport.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if t.network.silent.Load() {
		return errSilent
	}
	args = new(*args) // Raft shares the request between the voters.
	if err := t.attachClaim(id, args); err != nil {
		return err
	}
	return t.NetworkTransport.RequestVote(id, target, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.network.silent.Load() {
		return errSilent
	}
	if err := t.attachClaim(id, args); err != nil {
		return err
	}
	return t.NetworkTransport.RequestPreVote(id, target, args, resp)
}

// mayLead reports whether this node leads in term and follower is still to be
// followed, as far as Config tells. Without that it says no.
func (n *Network) mayLead(term uint64, follower registry.NodeID) bool {
	return n.cfg.Leader != nil && n.cfg.Leader() == n.cfg.Node &&
		n.cfg.Term != nil && n.cfg.Term() == term &&
		n.cfg.Member != nil && n.cfg.Member(follower)
}

// Consumer gives raft what the guard let through.
func (t *transport) Consumer() <-chan raft.RPC { return t.checked }

// streamLayer gives raft's transport connections after their handshake. Its
// addresses are node ids, which raft stores as the names of peers: all peers
// may change address without a change of configuration.
type streamLayer struct {
	network  *Network
	accepted chan net.Conn // has one place
	closed   chan struct{} // by Close, which the transport calls once
}

var _ raft.StreamLayer = (*streamLayer)(nil)

func newStreamLayer(n *Network) *streamLayer {
	return &streamLayer{network: n, accepted: make(chan net.Conn, 1), closed: make(chan struct{})}
}

func (s *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

// Close ends Accept; the listener is the Network's.
func (s *streamLayer) Close() error {
	close(s.closed)
	return nil
}

func (s *streamLayer) Addr() net.Addr { return nodeAddr(s.network.cfg.Node) }

func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.network.ctx, timeout)
	defer cancel()
	c, err := s.network.dial(ctx, registry.NodeID(address), peerpb.Kind_KIND_RAFT)
	if err != nil {
		return nil, err
	}
	return newRaftConn(c), nil
}

// nodeAddr is a node id in the place of a network address.
type nodeAddr registry.NodeID

func (nodeAddr) Network() string  { return "peer" }
func (a nodeAddr) String() string { return string(a) }
