package httpapi

import (
	"fmt"

	"github.com/lookupd/lookupd/httpapi/internal/front"
	"github.com/lookupd/lookupd/internal/api"
)

var errQueueTimeout = fmt.Errorf("%w: this peer gets more requests than it can serve", errOverloaded)

// isConsumer reports whether a request belongs to the lowest class. This is no access control: a client chooses its
// class, as it chooses its route.
func isConsumer(r *request) bool { return r.route.forConsumers && r.UserAgent() != api.UserAgent }

// admit blocks until a consumer's request may be served, or returns why it is refused.
func (m *middleware) admit(r *request) error {
	needsHold := r.route.needsHold != nil && r.route.needsHold(r.query)
	if r.route.singleTopic && !r.query.Has("wait") { // A plain lookup waits for nothing that a disconnect would end.
		r.IgnoreDisconnect()
	}
	var err error
	shortage := r.AdmitConsumer(needsHold)
	switch {
	case shortage == "":
		return nil
	case shortage == front.CPU:
		err = errQueueTimeout
	case needsHold:
		err = m.holdRefusal(r, shortage)
	default:
		err = m.slotRefusal(shortage)
	}
	m.metrics.countRefusal(string(shortage))
	m.warnRefused(r, string(shortage), err)
	return err
}

var errNoSlot = fmt.Errorf("%w: no room for more connections", errOverloaded)

const memoryLimit = "the memory for consumers, derived from GOMEMLIMIT"

// slotRefusal returns the error for a request whose connection has no slot.
func (rs *responder) slotRefusal(shortage front.Shortage) error {
	if shortage == front.Memory {
		return withLimit(errNoSlot, memoryLimit)
	}
	return withLimit(errNoSlot, "%d HTTP connections, derived from -max-connections, "+
		"and %d from one IP address, set by -max-connections-per-address", rs.capacity.Max, rs.capacity.MaxPerAddress)
}

// holdRefusal returns the error for a request that cannot be held. Released clients depend on its status: package
// discovery falls back to lookups after a 429, whereas lookupctl tries the next peer only after a 503.
func (rs *responder) holdRefusal(r *request, shortage front.Shortage) error {
	err := errNoSlot
	if isConsumer(r) {
		err = errTooManyWaits
	}
	if shortage == front.Memory {
		return withLimit(err, memoryLimit)
	}
	return withLimit(err, "%d long polls, watches and event streams, derived from -max-connections, "+
		"and %d from one IP address, set by -max-connections-per-address",
		rs.capacity.MaxHeld, rs.capacity.MaxPerAddress)
}
