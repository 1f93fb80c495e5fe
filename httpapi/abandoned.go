package httpapi

import (
	"fmt"

	"github.com/lookupd/lookupd/internal/logring"
)

// requireClient returns an error if the client has closed the connection. Every change must pass it, because a peer
// that resumes after a pause finds requests in its sockets that their clients have given up on. Like net/http, it takes
// a client that has closed only its sending side for one that has left.
func (rs *responder) requireClient(r *request) error {
	if !r.ClientClosed() {
		return nil
	}
	rs.clientLog.Warn("HTTP write dropped: its client has closed the connection",
		"uri", logring.Clip(r.RequestURI), "remote", r.RemoteAddr)
	return fmt.Errorf("%w: the change was dropped", errConnectionClosed)
}
