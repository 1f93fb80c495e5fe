// Package nsqconn is a publisher's connection to one nsqd. It pipelines requests, and notices when nsqd stops
// responding. It neither reconnects nor retries.
//
// The package uses go-nsq's config and commands, but not its connection, which cannot be interrupted during the
// handshake and leaves closing the socket to the garbage collector.
package nsqconn

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// LargeSize is the size in bytes from which the upload of a command is worth following. A smaller one takes only a few
// packets.
const LargeSize = 8 << 10

// Callbacks report the changes of a connection before its requests learn of them. They may call the methods of Conn.
type Callbacks struct {
	// OnEstablished is called when the handshake has succeeded.
	OnEstablished func()
	// OnStalled is called when a stall begins, and OnResumed when a response or a moving upload has ended it.
	OnStalled, OnResumed func()
	// OnClosed is called once, with the reason. After it has returned, Send must not be called.
	OnClosed func(error)
}

// Request is one command for nsqd. The caller sets the exported fields before Send.
type Request struct {
	// Command is an encoded PUB, MPUB or DPUB. A request without one succeeds once the connection is established.
	Command []byte
	Topic   string
	// Wake receives a value when the request is done or its connection stalls. It must be buffered.
	Wake chan<- struct{}
	// OnPublished, unless nil, is called when nsqd has taken the message, even if the request was withdrawn.
	OnPublished func()

	// These fields are guarded by Conn.mu.
	done bool
	err  error
	// uploadEnd is the number of bytes that the socket has sent up to the end of a large command. It is the maximum
	// while the command is being written, and 0 for a small one.
	uploadEnd int64
}

func (r *Request) isLarge() bool { return len(r.Command) >= LargeSize }

func (r *Request) wake() {
	select {
	case r.Wake <- struct{}{}:
	default: // The owner has yet to see an earlier value.
	}
}

func (r *Request) finishLocked(err error) {
	r.done, r.err = true, err
	r.wake()
}

// Conn is a connection to an nsqd. It is safe for concurrent use, and only Run blocks.
type Conn struct {
	address    string
	config     *nsq.Config
	uplink     *Uplink
	callbacks  Callbacks
	wakeWriter chan struct{}

	mu           sync.Mutex
	established  bool
	queued       []*Request // queued has the requests that have not been written.
	inFlight     []*Request // inFlight has the written requests, in the order in which nsqd responds.
	heartbeatDue bool       // heartbeatDue is true if nsqd's last heartbeat still needs a response.
	progress     progress
	shuttingDown bool
	closed       bool
	interrupt    context.CancelFunc // interrupt ends Run. It does nothing before Run has begun.
}

// New returns a connection that Run must establish. Requests may be sent before that.
func New(address string, config *nsq.Config, uplink *Uplink, callbacks Callbacks) *Conn {
	c := &Conn{
		address: address, config: config, uplink: uplink, callbacks: callbacks,
		wakeWriter: make(chan struct{}, 1), interrupt: func() {},
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progress.timer = time.AfterFunc(sampleInterval, c.checkProgress)
	c.noteProgressLocked()
	return c
}

// Run connects and serves until the connection fails, ctx is done, or Shutdown has taken effect. When it returns, the
// socket is closed and every request is done.
func (c *Conn) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.mu.Lock()
	c.interrupt = cancel
	c.interruptIfShutDownLocked()
	c.mu.Unlock()

	err := c.serve(ctx)
	if ctx.Err() != nil {
		err = ErrNoResponse // This says more than the error of the socket that has been closed.
	}
	c.callbacks.OnClosed(err)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.progress.timer.Stop()
	for i, r := range slices.Concat(c.inFlight, c.queued) {
		r.finishLocked(errorOf(r, i == 0, err))
	}
	c.inFlight, c.queued = nil, nil
}

// Send queues a request.
func (c *Conn) Send(r *Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isWaitingLocked() {
		c.noteProgressLocked()
		c.progress.lastSample = nil
	}
	c.queued = append(c.queued, r)
	c.wakeWriterLocked()
}

// Withdraw drops a request, unless it has been written already.
func (c *Conn) Withdraw(r *Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i := slices.Index(c.queued, r); i >= 0 {
		c.queued = slices.Delete(c.queued, i, i+1)
		c.interruptIfShutDownLocked()
	}
}

// Result reports whether a request is done, and if so, its error.
func (c *Conn) Result(r *Request) (done bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return r.done, r.err
}

// Shutdown closes the connection as soon as it has no requests, or stalls.
func (c *Conn) Shutdown() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shuttingDown = true
	c.interruptIfShutDownLocked()
}

// Established reports whether the handshake has succeeded.
func (c *Conn) Established() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.established
}

// IsOldest reports whether nsqd's next response is for this request.
func (c *Conn) IsOldest(r *Request) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.inFlight) > 0 && c.inFlight[0] == r
}

// Load returns the number of requests that are not done.
func (c *Conn) Load() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.loadLocked()
}

func (c *Conn) loadLocked() int { return len(c.queued) + len(c.inFlight) }

func (c *Conn) isWaitingLocked() bool { return !c.established || c.loadLocked() > 0 }

func (c *Conn) interruptIfShutDownLocked() {
	if !c.shuttingDown {
		return
	}
	if c.loadLocked() == 0 || c.isStalledLocked() {
		c.interrupt()
	}
}

func (c *Conn) wakeWriterLocked() {
	select {
	case c.wakeWriter <- struct{}{}:
	default: // The writer has yet to see an earlier value.
	}
}

// serve returns the reason why the connection has ended.
func (c *Conn) serve(ctx context.Context) error {
	socket, err := dial(ctx, c.address, c.config)
	if err != nil {
		return err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	c.mu.Lock()
	c.progress.socket = socket
	c.mu.Unlock()
	s, err := handshake(socket, c.address, c.config)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.established = true
	c.noteProgressLocked()
	c.mu.Unlock()
	c.callbacks.OnEstablished()

	readEnded, writeResult := make(chan struct{}), make(chan error, 1)
	go func() {
		err := c.writeLoop(s, socket, readEnded)
		// nsqd closes the connection after a refusal, which may fail a write. The reader must still get that refusal
		// and the responses before it.
		select {
		case <-readEnded:
		case <-time.After(StallTimeout):
			_ = socket.Close()
		}
		writeResult <- err
	}()
	readErr := c.readLoop(s)
	close(readEnded)
	_ = socket.Close()
	writeErr := <-writeResult
	if writerClosedSocket := errors.Is(readErr, net.ErrClosed) && writeErr != nil; writerClosedSocket {
		return fmt.Errorf("%w: %w", nsq.ErrNotConnected, writeErr)
	}
	return readErr
}

// writeLoop writes until a write fails or stop is closed. It flushes when the queue is empty, so that concurrent
// requests share a system call.
func (c *Conn) writeLoop(s *stream, socket *socket, stop <-chan struct{}) error {
	for {
		select {
		case <-c.wakeWriter:
		case <-stop:
			return nil
		}
		for r := c.nextRequest(); r != nil; r = c.nextRequest() {
			if err := c.write(s, socket, r); err != nil {
				return err
			}
		}
		if err := s.writer.Flush(); err != nil {
			return err
		}
	}
}

// write writes the command of a request. It flushes a large one, to learn where that ends after TLS and compression.
func (c *Conn) write(s *stream, socket *socket, r *Request) error {
	if _, err := s.writer.Write(r.Command); err != nil || !r.isLarge() {
		return err
	}
	err := s.writer.Flush()
	c.mu.Lock()
	defer c.mu.Unlock()
	r.uploadEnd = socket.sent.Load()
	return err
}

// nextRequest returns what to write next, or nil. From then on it is in flight, unless it responds to a heartbeat.
func (c *Conn) nextRequest() *Request {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.heartbeatDue {
		c.heartbeatDue = false
		return &Request{Command: []byte("NOP\n")}
	}
	for len(c.queued) > 0 {
		r := pop(&c.queued)
		if r.Command != nil {
			if r.isLarge() {
				r.uploadEnd = math.MaxInt64
			}
			c.inFlight = append(c.inFlight, r)
			return r
		}
		r.finishLocked(nil)
		c.interruptIfShutDownLocked()
	}
	return nil
}

// readLoop reads until the connection fails. An error frame ends it too, because nsqd then closes the connection.
func (c *Conn) readLoop(s *stream) error {
	for {
		f, err := s.readFrame()
		if err != nil {
			return fmt.Errorf("%w: %w", nsq.ErrNotConnected, err)
		}
		if f.isHeartbeat() {
			c.mu.Lock()
			c.heartbeatDue = true
			c.wakeWriterLocked()
			c.mu.Unlock()
			continue
		}
		if err := c.applyResponse(f); err != nil {
			return err
		}
	}
}

// applyResponse finishes the oldest request in flight, or returns the error that ends the connection.
func (c *Conn) applyResponse(f frame) error {
	var r *Request
	c.mu.Lock()
	if len(c.inFlight) > 0 {
		r = c.inFlight[0]
	}
	c.mu.Unlock()
	switch {
	case f.kind == nsq.FrameTypeError:
		return classify(string(f.data), r)
	case r == nil:
		return errors.New("got a response without a request")
	case !f.isOK():
		return f.unexpected()
	}
	if r.OnPublished != nil {
		r.OnPublished()
	}

	c.mu.Lock()
	wasStalled := c.isStalledLocked()
	pop(&c.inFlight).finishLocked(nil)
	c.noteProgressLocked()
	c.interruptIfShutDownLocked()
	c.mu.Unlock()
	if wasStalled {
		c.callbacks.OnResumed()
	}
	return nil
}

// pop removes the first request of a queue.
func pop(queue *[]*Request) *Request {
	first := (*queue)[0]
	(*queue)[0] = nil // The array must not keep the message in memory.
	*queue = (*queue)[1:]
	return first
}
