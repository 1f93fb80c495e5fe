package httpapi

import (
	"fmt"
	"net/http"

	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/tcp"
)

// requireClient returns an error if the client has closed the connection. Every change must pass it, because a peer
// that resumes after a pause finds requests in its sockets that their clients have given up on. Like net/http, it takes
// a client that has closed only its sending side for one that has left.
func (rs *responder) requireClient(r *http.Request) error {
	// net/http cancels the context in the background, which is too late for a request that was already waiting.
	conn, ok := r.Context().Value(connKey{}).(*limitedConn)
	if !ok || r.Context().Err() == nil && !tcp.StateOf(conn.socket).Closed {
		return nil
	}
	rs.clientLog.Warn("HTTP write dropped: its client has closed the connection",
		"uri", logring.Clip(r.RequestURI), "remote", r.RemoteAddr)
	return fmt.Errorf("%w: the change was dropped", errConnectionClosed)
}
