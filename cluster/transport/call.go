package transport

import (
	"context"
	"errors"
	"fmt"
	"net/rpc"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// client is a connection for calls to one peer, from the first attempt to connect to its end.
type client struct {
	cancel context.CancelFunc // of the attempt
	fresh  bool               // This peer had no cluster when the attempt began.
	// companion is the direct connection that belongs to a multiplexed one, or nil. It is guarded by Network.mu.
	companion *client

	ready  chan struct{} // closed once the rest is set
	conn   *conn
	rpc    *rpc.Client // never closed, so that its ErrShutdown means that nothing was sent
	direct *directConn // direct takes the place of rpc in a companion.
	err    error
	since  time.Time
}

// request is what crosses the wire. It is an alias because net/rpc refuses
// unexported named types.
type request = struct {
	Timeout time.Duration // how long the caller waits
	Type    string        // as in anypb.Any
	Message []byte
}

// Call has a peer answer a request. req and resp are a pair of peerpb's.
//
// It returns when ctx ends at the latest, and after 30 s. ErrUnreachable and
// ErrRejected mean that the peer did not execute the call. After any other error it
// may have done so, or may still do it.
func (n *Network) Call(ctx context.Context, to registry.NodeID, req, resp proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := n.clientOf(to)
	if err != nil {
		return err
	}
	select {
	case <-c.ready:
	case <-ctx.Done():
		return fmt.Errorf("%w: %s is being dialled: %w", ErrUnreachable, to, ctx.Err())
	}
	if c.err != nil {
		return c.err
	}
	message, err := anypb.New(req)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return fmt.Errorf("%w: nothing was sent to %s: %w", ErrUnreachable, to, err)
	}
	deadline, _ := ctx.Deadline()
	var answer []byte
	done := make(chan *rpc.Call, 1)
	// In a goroutine, because it blocks while the peer reads nothing.
	go c.rpc.Go("Peer.Call", request{time.Until(deadline), message.TypeUrl, message.Value}, &answer, done)
	select {
	case call := <-done:
		err = call.Error
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			time.AfterFunc(responseGrace, func() { // a peer that works answers each call by its deadline
				select {
				case <-done:
				default:
					_ = c.conn.Close() // it hangs or is gone
				}
			})
		}
		return fmt.Errorf("%s: %w: %w", to, ErrUnknownOutcome, ctx.Err())
	}
	switch {
	case errors.Is(err, rpc.ErrShutdown):
		return fmt.Errorf("%w: %s: %w", ErrUnreachable, to, err)
	case errors.As(err, new(rpc.ServerError)):
		return fmt.Errorf("%s: %w: %w", to, ErrRejected, err)
	case err == nil:
		err = proto.Unmarshal(answer, resp)
	}
	if err != nil {
		return fmt.Errorf("%s: %w: %w", to, ErrUnknownOutcome, err)
	}
	if status, ok := resp.(*peerpb.StatusResponse); ok {
		return n.checkVersion(c.conn, status)
	}
	return nil
}

// clientOf returns the client of a peer. It begins a new one if the last has ended.
func (n *Network) clientOf(node registry.NodeID) (*client, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fresh := n.cfg.ClusterID() == ""
	if c := n.clients[node]; c != nil && !c.ended() {
		if c.fresh == fresh {
			return c, nil
		}
		// Only a handshake between members records their epochs, so a peer that has joined dials again.
		time.AfterFunc(retireGrace, c.close)
	}
	if n.disconnected {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, ErrClosed)
	}
	// Other calls wait for the same attempt, so it does not end with this call's context.
	c := n.dialLocked(n.ctx, node, peerpb.Kind_KIND_CALLS, func(c *client) { c.rpc = rpc.NewClient(c.conn) })
	c.fresh = fresh
	n.clients[node] = c
	return c, nil
}

// dialLocked returns a client that connects in the background, and then calls onConnect before it becomes ready.
func (n *Network) dialLocked(
	ctx context.Context, node registry.NodeID, kind peerpb.Kind, onConnect func(*client),
) *client {
	ctx, cancel := context.WithCancel(ctx)
	c := &client{cancel: cancel, ready: make(chan struct{})}
	n.running.Go(func() {
		defer cancel()
		if c.conn, c.err = n.dial(ctx, node, kind); c.err == nil {
			onConnect(c)
		}
		c.since = time.Now()
		close(c.ready)
	})
	return c
}

func (c *client) isReady() bool {
	select {
	case <-c.ready:
		return true
	default:
		return false
	}
}

// isOpen reports whether the client has a connection that new calls may use.
func (c *client) isOpen() bool {
	return c.isReady() && c.err == nil && c.conn.ctx.Err() == nil && !c.conn.retired.Load()
}

// ended reports whether the next call needs another client.
func (c *client) ended() bool {
	if !c.isReady() {
		return false
	}
	if c.err != nil {
		return time.Since(c.since) >= redialBackoff
	}
	return !c.isOpen()
}

// close waits for the attempt to connect, and closes the connection if there is one.
func (c *client) close() {
	<-c.ready
	if c.err == nil {
		_ = c.conn.Close() // No call uses it any more.
	}
}

// Handler answers the calls of other peers, each with the response to the request, or nil
// if it knows no such request. Answer is called from many goroutines at once, one per call.
// The context ends with the caller's deadline, with the caller's connection and at Close;
// what is returned after that may be dropped. For a request from StartCall, it may end only at Close.
// From tells who calls.
type Handler interface {
	Answer(ctx context.Context, request proto.Message) (response proto.Message)
}

type fromKey struct{}

// From returns the peer whose call a Handler is answering, as its
// handshake named it.
func From(ctx context.Context) registry.NodeID {
	node, _ := ctx.Value(fromKey{}).(registry.NodeID)
	return node
}

// service is what net/rpc calls. Each connection has one, because net/rpc does not
// tell who calls.
type service struct {
	conn    *conn
	network *Network
	calls   sync.RWMutex // Each call holds a read lock. After a panic, serve takes the write lock and keeps it.
}

// serve answers the calls that arrive on c until it ends.
func (n *Network) serve(c *conn) {
	server, s := rpc.NewServer(), &service{conn: c, network: n}
	if err := server.RegisterName("Peer", s); err != nil {
		panic(err) // net/rpc finds no fit method on service: the build is wrong
	}
	// net/rpc keeps reading after a request that does not decode, and encoding/gob can panic then. Handlers run in
	// other goroutines, so their panics are not hidden.
	defer func() {
		if p := recover(); p != nil {
			n.cfg.Logger.Error("closed a peer's connection after a malformed request", "peer", c.node, "error", p)
			_ = c.Close()
			s.calls.Lock() // Wait for the cancelled handlers, as ServeConn would have.
		}
	}()
	server.ServeConn(c)
}

// Call serves one call, in a goroutine of its own. An error tells the caller that
// the Handler did not see the call.
func (s *service) Call(in *request, out *[]byte) error {
	if !s.calls.TryRLock() {
		return ErrClosed
	}
	defer s.calls.RUnlock()
	ctx := context.WithValue(s.conn.ctx, fromKey{}, s.conn.node)
	ctx, cancel := context.WithTimeout(ctx, min(in.Timeout, callTimeout))
	defer cancel()
	answer, err := s.network.answer(ctx, &anypb.Any{TypeUrl: in.Type, Value: in.Message})
	if err != nil {
		return err
	}
	if *out, err = proto.Marshal(answer); err != nil {
		return errors.Join(err, s.conn.Close()) // else the caller would believe that the call was not executed
	}
	return nil
}

// answer returns the Handler's response to a request. An error means that the request was not executed.
func (n *Network) answer(ctx context.Context, encoded *anypb.Any) (proto.Message, error) {
	req, err := encoded.UnmarshalNew()
	if err != nil {
		n.cfg.Logger.Warn("cannot read a request from a peer: do both run the same version?",
			"peer", From(ctx), "error", err)
		return nil, fmt.Errorf("unreadable message: %w", err)
	}
	resp := n.cfg.Handler.Answer(ctx, req)
	if resp == nil {
		return nil, fmt.Errorf("%s is no request", encoded.TypeUrl)
	}
	return resp, nil
}
