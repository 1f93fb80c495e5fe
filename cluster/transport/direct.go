package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// A direct connection carries one call at a time. The caller's own goroutine reads the response, and the other peer
// responds in the goroutine that has read the request. Multiplexing needs four more handovers between goroutines, each
// of which wakes a thread. That takes longer than the round trip on a fast network.
//
// A request is a length-delimited anypb.Any, and a response is the length-delimited message itself.

const (
	// directProtocol is the first protocol that has direct connections.
	directProtocol = 2
	// maxDirectMessage is the size limit of a request or response, in bytes.
	maxDirectMessage = 1024
)

var directDecoder = protodelim.UnmarshalOptions{MaxSize: maxDirectMessage}

// directConn is the caller's end of a direct connection.
type directConn struct {
	inUse sync.Mutex // inUse is held from a request until its response.
	conn  *conn
	in    *bufio.Reader
}

// StartCall is like Call for a small request that changes nothing, and whose Handler limits its own time. It sends the
// request, and returns a function that waits for the response and must be called once. ctx must have a deadline.
func (n *Network) StartCall(ctx context.Context, to registry.NodeID, req, resp proto.Message) (wait func() error) {
	direct := n.acquireDirect(to)
	if direct == nil {
		result := make(chan error, 1)
		go func() { result <- n.Call(ctx, to, req, resp) }()
		return func() error { return <-result }
	}
	// A call that fails or is canceled closes the connection, so that no later call can get its response.
	stop := context.AfterFunc(ctx, func() { _ = direct.conn.Close() })
	message, err := anypb.New(req)
	if err == nil {
		err = writeDelimited(direct.conn, message)
	}
	return func() error {
		defer direct.inUse.Unlock()
		if err == nil {
			err = directDecoder.UnmarshalFrom(direct.in, resp)
		}
		isCanceled := !stop()
		if isCanceled || err != nil {
			_ = direct.conn.Close()
		}
		if err != nil {
			return fmt.Errorf("%s: %w: %w", to, ErrUnknownOutcome, errors.Join(ctx.Err(), err))
		}
		return nil
	}
}

// acquireDirect returns the direct connection to a peer, or nil unless one is open and free. It dials in the
// background, so that the first reads under a new leader need not wait for a handshake.
func (n *Network) acquireDirect(to registry.NodeID) *directConn {
	n.mu.Lock()
	defer n.mu.Unlock()
	calls := n.clients[to]
	if n.disconnected || calls == nil || !calls.isOpen() || calls.conn.protocol < directProtocol {
		return nil
	}
	// The backoff applies after a successful dial too, because an overloaded peer abandons many calls.
	previous := calls.companion
	mayRedial := previous != nil && previous.ended() && time.Since(previous.since) >= redialBackoff
	if previous == nil || mayRedial {
		calls.companion = n.dialDirectLocked(calls.conn)
	}
	if !calls.companion.isOpen() || !calls.companion.direct.inUse.TryLock() {
		return nil
	}
	return calls.companion.direct
}

// dialDirectLocked opens a direct connection that ends with the multiplexed one to the same peer. Nobody reads it
// between two calls, so it would not notice by itself that the peer is gone.
func (n *Network) dialDirectLocked(calls *conn) *client {
	return n.dialLocked(calls.ctx, calls.node, peerpb.Kind_KIND_DIRECT, func(c *client) {
		c.direct = &directConn{conn: c.conn, in: bufio.NewReaderSize(c.conn, maxDirectMessage)}
		stop := context.AfterFunc(calls.ctx, func() { _ = c.conn.Close() })
		context.AfterFunc(c.conn.ctx, func() { stop() })
	})
}

// serveDirect responds to the calls on a direct connection until it ends.
func (n *Network) serveDirect(c *conn) {
	defer c.Close()
	ctx, in := context.WithValue(c.ctx, fromKey{}, c.node), bufio.NewReaderSize(c, maxDirectMessage)
	for {
		var message anypb.Any
		if err := directDecoder.UnmarshalFrom(in, &message); err != nil {
			return
		}
		resp, err := n.answer(ctx, &message)
		if err != nil || writeDelimited(c, resp) != nil {
			return
		}
	}
}

// writeDelimited is protodelim.MarshalTo with a single write.
func writeDelimited(w io.Writer, message proto.Message) error {
	var frame bytes.Buffer
	if _, err := protodelim.MarshalTo(&frame, message); err != nil {
		return err
	}
	_, err := frame.WriteTo(w)
	return err
}
