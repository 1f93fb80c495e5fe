package front

import (
	"context"
	"net"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
)

// ackChecks is the number of checks in a row that a client must fail. They are spread over AckTimeout. On an idle
// stream, the first may come right after a write, which leaves the client three quarters of AckTimeout to acknowledge
// it. Each further check would cost a system call for every held request.
const ackChecks = 4

// RequireAcks has the connection closed if the client responds to no packet for AckTimeout, until undo is called. TCP
// keepalive is off while data is unacknowledged, so a stream to a dead client would otherwise last 15 minutes.
func (e *Exchange) RequireAcks() (undo func()) {
	e.conn.requiresAcks.Store(true)
	return func() { e.conn.requiresAcks.Store(false) }
}

// closeDeadClients enforces RequireAcks for all connections, until ctx is done. TCP_USER_TIMEOUT cannot do that,
// because it also resets a client that reads slowly.
func (s *Server) closeDeadClients(ctx context.Context) {
	interval := s.cfg.AckTimeout / ackChecks
	tick := time.NewTicker(interval)
	defer tick.Stop()
	var failedChecks map[net.Conn]int // This has only the sockets that have failed the latest check.
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		earlier := failedChecks
		failedChecks = map[net.Conn]int{}
		for _, socket := range s.limiter.SocketsThatRequireAcks() {
			if tcp.UnresponsiveFor(socket) < interval {
				continue
			}
			failedChecks[socket] = earlier[socket] + 1
			if failedChecks[socket] >= ackChecks {
				_ = socket.Close() // That cancels the request, whose goroutine then releases the slot.
			}
		}
	}
}
