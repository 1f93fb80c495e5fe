package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// A peer admits work in a fixed order. Raft and the V1 protocol never wait for this package. Requests of nsqds, probes
// and operators are served at once, on any connection. A consumer's request needs a connection slot, and then passes
// the queue, which gives it the CPU time that the others leave.

// abandonAfter is how long a request must have waited before a closed connection means that its client has left. Some
// clients close their sending side right after the request, and nsqlookupd responds to them.
const abandonAfter = time.Second

// reasonOverload is the value of the "reason" label for a request that has waited too long for CPU time.
const reasonOverload = "overload"

var (
	errNoSlot       = fmt.Errorf("%w: no room for more connections", errOverloaded)
	errQueueTimeout = fmt.Errorf("%w: this peer gets more requests than it can serve", errOverloaded)
)

// isConsumer reports whether a request belongs to the lowest class. This is no access control: a client chooses its
// class, as it chooses its route.
func isConsumer(r *http.Request, route policy) bool {
	return route.forConsumers && r.UserAgent() != api.UserAgent
}

// admit blocks until a consumer's request may be served, or returns why it is refused.
func (m *middleware) admit(r *http.Request, c *limitedConn) error {
	if shortage := c.AwaitSlot(r.Context(), m.slotTimeout); shortage != "" {
		err := m.connections.refusal(shortage)
		m.logOverload(r, string(shortage), err)
		return err
	}
	if !m.queue.Admit() || hasLeft(r) {
		m.logOverload(r, reasonOverload, errQueueTimeout)
		return errQueueTimeout
	}
	return nil
}

func (m *middleware) logOverload(r *http.Request, reason string, err error) {
	m.metrics.countRefusal(reason)
	m.warnRefused(r, reason, err)
}

// hasLeft reports whether the client has given up a request that had to wait.
func hasLeft(r *http.Request) bool {
	if r.Context().Err() == nil {
		return false
	}
	c := connOf(r)
	return c != nil && time.Since(c.request.arrived) >= abandonAfter
}

// resume must be called after a request has waited for something that can wake many requests at once.
func (rd *reader) resume(r *http.Request) {
	if c := connOf(r); c != nil && c.request.isConsumer {
		rd.queue.Resume()
	}
}
