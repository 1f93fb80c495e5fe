package transport

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/registry"
)

const (
	closeTimeout = 5 * time.Second
	acceptPause  = 50 * time.Millisecond // after a failed accept: no more files
	userTimeout  = 3 * time.Second       // what was sent is acknowledged by then
)

const (
	// resolveTimeout limits a DNS query, after which a peer is dialed at its known IP addresses.
	resolveTimeout = 200 * time.Millisecond
	// fallbackDelay is how long one address of a peer may take before the next one is dialed as well.
	fallbackDelay = 50 * time.Millisecond
	// connectTimeout limits the attempt to reach one address.
	connectTimeout = time.Second
	// handshakeTimeout limits a whole dial, and the handshake of an inbound connection.
	handshakeTimeout = 5 * time.Second
	// redialBackoff is the delay after a failed dial.
	redialBackoff = 100 * time.Millisecond
	// callTimeout limits every call.
	callTimeout = 30 * time.Second
	// responseGrace is how late after its deadline a call may get its response before the connection counts as dead.
	responseGrace = 5 * time.Second
	// renewInterval is the time between two checks for new certificates and old connections.
	renewInterval = time.Second
	// maxConnectionAge is how long a TLS connection may rely on one handshake.
	maxConnectionAge = time.Hour
	// retireGrace is how long a replaced connection stays open for the requests that are in flight.
	retireGrace = 30 * time.Second
)

// Network is this peer's end of all connections between peers.
type Network struct {
	cfg   Config
	run   string // drawn for this process, distinguishes it from a copy of it
	conns *conns

	ctx      context.Context // ends at Disconnect
	cancel   context.CancelFunc
	arrivals *arrivals
	refused  atomic.Uint64
	refusals *logring.Throttle

	raftClosed chan struct{} // Buffers one notification.
	silent     atomic.Bool
	installing atomic.Int32 // snapshots that raft has taken and not answered

	running sync.WaitGroup // grows under mu only, and not after disconnected

	mu           sync.Mutex
	disconnected bool
	listener     net.Listener // nil before Open
	transport    *transport   // as listener
	clients      map[registry.NodeID]*client
	duplicates   map[registry.NodeID]bool // that were logged
}

// New returns a Network that has not touched anything yet.
func New(cfg Config) *Network {
	cfg.RaftTimeout = cmp.Or(cfg.RaftTimeout, 5*time.Second)
	cfg.Stack = cmp.Or(cfg.Stack, netstack.Kernel)
	if cfg.Began == nil {
		cfg.Began = func() Progress { return Progress{} }
	}
	if cfg.RaftLogger == nil {
		cfg.RaftLogger = hclog.NewNullLogger()
	}
	ctx, cancel := context.WithCancel(context.Background())
	run := make([]byte, runIDLength)
	_, _ = rand.Read(run) // never fails
	return &Network{
		cfg:        cfg,
		run:        string(run),
		conns:      newConns(cfg, string(run)),
		ctx:        ctx,
		cancel:     cancel,
		arrivals:   &arrivals{turns: make(chan struct{}, maxHandshakes), of: map[netip.Addr]*arrivalsOf{}},
		refusals:   logring.NewThrottle(cfg.Logger),
		raftClosed: make(chan struct{}, 1),
		clients:    map[registry.NodeID]*client{},
		duplicates: map[registry.NodeID]bool{},
	}
}

// Open listens and starts to serve. It may be called once.
func (n *Network) Open() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.disconnected {
		return ErrClosed
	}
	if n.listener != nil {
		return errors.New("peer: Open was called before")
	}
	lc := net.ListenConfig{KeepAliveConfig: keepAlive}
	l, err := n.cfg.Stack.Listen(n.ctx, lc, n.cfg.Address)
	if err != nil {
		return fmt.Errorf("peer: %w", err)
	}
	n.listener = l
	n.transport = newTransport(n)
	n.running.Go(func() { n.acceptLoop(l) })
	if n.cfg.Certificates != nil {
		n.running.Go(n.renewLoop)
	}
	return nil
}

// Disconnect closes the listener and all connections, raft's included, ends
// dials and calls under way, and lets no new ones begin. It waits for nothing.
// Called before raft's Shutdown, it ends the requests that Shutdown would wait
// for. It may be called more than once; Close is still due.
func (n *Network) Disconnect() error {
	n.mu.Lock()
	if n.disconnected {
		n.mu.Unlock()
		return nil
	}
	n.disconnected = true
	l := n.listener
	n.mu.Unlock()

	// Connections first: what a handler returns because its context ended must
	// not reach a caller as an answer.
	n.conns.closeAll()
	n.cancel()
	if l == nil {
		return nil
	}
	return l.Close()
}

// Close does what Disconnect does, closes raft's transport and waits for all
// goroutines; a Handler that does not return with its context is left behind
// after 5 s, with an error. Close may be called more than once.
func (n *Network) Close() error {
	errs := []error{n.Disconnect()}
	if n.transport != nil { // no Open sets it after Disconnect
		errs = append(errs, n.transport.Close())
	}
	done := make(chan struct{})
	go func() {
		n.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(closeTimeout):
		errs = append(errs, errors.New("peer: a call is still being served"))
	}
	return errors.Join(errs...)
}

// Addr returns the host:port that Open is listening on, "" before it.
func (n *Network) Addr() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listener == nil {
		return ""
	}
	return n.listener.Addr().String()
}

// AdvertiseAddr returns the host:port that other peers dial.
func (n *Network) AdvertiseAddr() string {
	if n.cfg.Advertise != "" {
		return n.cfg.Advertise
	}
	return n.Addr()
}

// Transport returns raft's transport, nil before Open. The addresses it knows
// are node ids. Whoever gives it to raft calls Disconnect, shuts raft down and
// calls Close.
func (n *Network) Transport() raft.Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.transport == nil {
		return nil
	}
	return n.transport
}

// CloseConnections closes all connections to and from a peer: its address
// changed, or it was removed. What is under way on them fails, and the next
// call dials anew.
func (n *Network) CloseConnections(node registry.NodeID) {
	n.mu.Lock()
	if c := n.clients[node]; c != nil {
		c.cancel()
		delete(n.clients, node)
	}
	n.mu.Unlock()
	n.conns.closeIf(func(c *conn) bool { return c.node == node })
}

// Silence makes raft's requests fail until it is called with false: without a leader's
// heartbeats the others elect another one, and nobody votes for a peer that does not ask.
func (n *Network) Silence(on bool) { n.silent.Store(on) }

// Silenced reports whether Silence is in effect.
func (n *Network) Silenced() bool { return n.silent.Load() }

// RaftConnClosed notifies one receiver that an inbound Raft connection has closed. This is the
// first sign of a leader that has crashed.
func (n *Network) RaftConnClosed() <-chan struct{} { return n.raftClosed }

// StartElection gives the local Raft the request with which a leader transfers leadership. Raft
// then skips the pre-vote, and peers vote although they know a leader. Only a voting follower may
// call it. It returns false if Raft is busy, because a queued request could become outdated.
func (n *Network) StartElection() bool {
	n.transport.prepareElection()
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
	select {
	case n.transport.checked <- raft.RPC{Command: req, RespChan: make(chan raft.RPCResponse, 1)}:
		return true
	default:
		return false
	}
}

// Installing reports whether raft is busy with a snapshot of another peer.
func (n *Network) Installing() bool { return n.installing.Load() > 0 }

// Inbound returns how many connections that came in are open, those not counted
// whose handshake is under way.
func (n *Network) Inbound() int { return n.conns.inbound() }

// Refused returns how many connections that came in were refused.
func (n *Network) Refused() uint64 { return n.refused.Load() }

func (n *Network) acceptLoop(l net.Listener) {
	for {
		c, err := l.Accept()
		switch {
		case err == nil:
			n.take(c)
		case n.ctx.Err() != nil:
			return
		default:
			n.cfg.Logger.Error("cannot accept connections from peers, trying again", "error", err)
			select {
			case <-n.ctx.Done():
			case <-time.After(acceptPause):
			}
		}
	}
}

// take hands a connection to a goroutine of its own and never blocks.
func (n *Network) take(c net.Conn) {
	of, ok := n.arrivals.add(c)
	if !ok {
		n.refuse(c, errTooMany)
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.disconnected {
		_ = c.Close() // nothing was sent on it
		return
	}
	n.running.Go(func() { n.welcome(c, of) })
}

var errTooMany = errors.New("too many handshakes are under way")

// welcome does the handshake and then what the connection is for.
func (n *Network) welcome(c net.Conn, of *arrivalsOf) {
	admitted, err := n.handshakeInTurn(c, of)
	n.arrivals.remove(of)
	if n.cfg.OnHandshake != nil {
		n.cfg.OnHandshake(c.RemoteAddr(), err)
	}
	switch {
	case err != nil:
		n.refuse(c, err)
	case admitted.kind == peerpb.Kind_KIND_RAFT:
		n.transport.receive(admitted)
		select {
		case n.raftClosed <- struct{}{}:
		default:
		}
	case admitted.kind == peerpb.Kind_KIND_DIRECT:
		n.serveDirect(admitted)
	default:
		n.serve(admitted)
	}
}

// handshakeInTurn does the handshake of a connection that came in once fewer than
// maxHandshakes are under way, and fewer than half of that from its address.
func (n *Network) handshakeInTurn(c net.Conn, of *arrivalsOf) (*conn, error) {
	turn := time.NewTimer(handshakeTimeout)
	defer turn.Stop()
	for _, turns := range []chan struct{}{of.turns, n.arrivals.turns} {
		select {
		case turns <- struct{}{}:
			defer func() { <-turns }()
		case <-turn.C:
			return nil, errTooMany
		case <-n.ctx.Done():
			return nil, ErrClosed
		}
	}
	if err := tcp.SetUserTimeout(c, userTimeout); err != nil {
		return nil, err
	}
	defer context.AfterFunc(n.ctx, func() { _ = c.Close() })()
	if n.cfg.WrapInbound != nil {
		return n.accept(n.cfg.WrapInbound(c))
	}
	return n.accept(c)
}

// refuse closes c and says why.
func (n *Network) refuse(c net.Conn, why error) {
	_ = c.Close() // nothing that was sent on it matters
	n.refused.Add(1)
	if errors.Is(why, ErrDuplicateID) || n.ctx.Err() != nil {
		return // logDuplicate has said the former
	}
	if errors.Is(why, ErrNoCluster) { // it waits for one, as its log says
		return
	}
	remote := c.RemoteAddr().String()
	host, _, _ := net.SplitHostPort(remote) // the port changes with each attempt
	n.refusals.WarnOnce(host+": "+why.Error(), "refused a connection on the peer port", "remote", remote, "reason", why)
}

// keepAlive makes a vanished peer known within 4 s on a connection that only
// waits for it, as raft's inbound ones do; userTimeout does on one that sends.
// What is left over from before a partition is so gone when it ends.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 3}
