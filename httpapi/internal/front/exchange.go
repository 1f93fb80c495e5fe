package front

import (
	"net/http"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/tcp"
)

// AbandonAfter is how long a read must have waited before a closed connection means that its client has left. Some
// clients close their sending side right after the request, and nsqlookupd responds to them.
const AbandonAfter = time.Second

// Exchange is one request and its response on a connection. Only the handler's goroutine may use it.
type Exchange struct {
	server     *Server
	conn       *conn
	request    *http.Request
	arrived    time.Time
	isConsumer bool
	// firstBarrier is the number of the first read barrier that began after the request arrived or last woke.
	firstBarrier uint64
}

// AdmitConsumer gives the request the lowest priority, and blocks until it may be served. It returns what was lacking,
// or "" if it succeeds. A request that needs to be held does not wait for a slot that it could not keep.
func (e *Exchange) AdmitConsumer(needsHold bool) Shortage {
	e.isConsumer = true
	if needsHold && !e.HasSlot() {
		if shortage := e.conn.HoldShortage(); shortage != "" {
			return shortage
		}
	}
	if shortage := e.conn.AwaitSlot(e.request.Context(), e.server.cfg.SlotTimeout); shortage != "" {
		return shortage
	}
	if !e.server.queue.Admit() || e.ClientLeft() {
		return CPU
	}
	return ""
}

// IgnoreDisconnect says that the handler does not depend on the request's context to learn of a disconnect, which
// makes the request cheaper. ClientLeft and ClientClosed still work.
func (e *Exchange) IgnoreDisconnect() {
	readsConnection := e.request.ContentLength != 0
	if !readsConnection && e.HasSlot() { // The wait for a slot ends with the context.
		e.conn.ignoresDisconnect.Store(true)
	}
}

// Resume passes the queue after a wait that may end for many requests at once.
func (e *Exchange) Resume() {
	if e.isConsumer {
		e.server.queue.Resume()
	}
}

// Barrier returns once the local state has every write that was acknowledged before the request arrived or last woke.
func (e *Exchange) Barrier() (cluster.ReadInfo, error) {
	if info, ok := e.server.barriers.since(e.firstBarrier); ok {
		return info, nil
	}
	defer e.Resume()
	return e.server.barriers.run(e.server.cfg.Barrier)
}

// Send writes a complete response with status 200. The handler must return without writing anything else.
func (e *Exchange) Send(w http.ResponseWriter, body []byte) {
	switch {
	case len(body) > maxCorkedBody:
		defer e.server.inFlight.Add(body, e.conn.socket)()
	case e.request.ProtoAtLeast(1, 1):
		// The corked bytes leave with the write by which net/http ends the response after the handler has returned.
		// There is such a write only if the length was not declared.
		delete(w.Header(), "Content-Length")
		e.conn.corked = true
		defer func() { e.conn.corked = false }()
	}
	w.WriteHeader(http.StatusOK)
	_, _ = w.Write(body) // A write fails only if the client has disconnected.
}

// AllowLongResponse prepares a streamed or delayed response. It clears the read deadline, whose expiry net/http would
// mistake for a disconnect, and turns off buffering in nginx.
func (e *Exchange) AllowLongResponse(w http.ResponseWriter) {
	_ = e.conn.SetReadDeadline(time.Time{}) // This fails only if the connection is already closed.
	w.Header().Set("X-Accel-Buffering", "no")
}

// Arrived returns when the request arrived.
func (e *Exchange) Arrived() time.Time { return e.arrived }

// ClientLeft reports whether the client has given up a read that had to wait.
func (e *Exchange) ClientLeft() bool {
	return time.Since(e.arrived) >= AbandonAfter && e.ClientClosed()
}

// ClientClosed reports whether the client has closed at least its sending side, however recently.
func (e *Exchange) ClientClosed() bool {
	// net/http cancels the context in the background, which is too late for a request that was already waiting.
	return e.request.Context().Err() != nil || tcp.StateOf(e.conn.socket).Closed
}

// Client returns what the requests of the connection have in common.
func (e *Exchange) Client() *Client { return &e.conn.client }

// HasSlot reports whether the connection may stay open after the response.
func (e *Exchange) HasSlot() bool { return e.conn.HasSlot() }

// UsesTLS reports whether the connection is encrypted.
func (e *Exchange) UsesTLS() bool { return e.conn.tls != nil && e.conn.tls.secure.Load() != nil }
