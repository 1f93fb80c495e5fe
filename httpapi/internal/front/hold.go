package front

import (
	"context"
	"net/http"
	"time"
)

// Held is a request that may wait for changes: a long poll, a watch or an event stream.
type Held struct {
	exchange *Exchange
	ctx      context.Context
}

// Hold calls serve while the request counts as held. If there is no room for that, it returns at once what is lacking.
func (e *Exchange) Hold(w http.ResponseWriter, timeout time.Duration, serve func(Held)) Shortage {
	if shortage := e.conn.BeginHold(); shortage != "" {
		return shortage
	}
	defer e.conn.EndHold()
	defer e.RequireAcks()()
	e.AllowLongResponse(w)
	ctx, cancel := context.WithTimeout(e.request.Context(), timeout)
	defer cancel()
	defer context.AfterFunc(e.server.ctx, cancel)()
	serve(Held{e, ctx})
	return ""
}

// Wait calls block, whose context ends at the timeout, on disconnect, or when the server closes. It reports whether
// the request is still held.
func (h Held) Wait(block func(context.Context)) bool {
	block(h.ctx)
	e := h.exchange
	e.firstBarrier = e.server.barriers.next() // A barrier that began during the wait may miss the change that ended it.
	e.Resume()
	return h.ctx.Err() == nil
}
