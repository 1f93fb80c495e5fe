// Package front owns the connections of lookupd's HTTP server. It listens, enforces the limits, queues consumers'
// requests, shares read barriers among them and sends large responses. It knows no routes and no error formats.
//
// A peer admits work in a fixed order. Raft and the V1 protocol never wait for this package. Requests of nsqds, probes
// and operators are served at once, on any connection. A consumer's request needs a connection slot, and then passes
// the queue, which gives it the CPU time that the others leave.
//
// A handler sees its connection only through an Exchange, which keeps these invariants:
//   - Barrier returns the result of a barrier that began after the request arrived, and after its last wait ended.
//   - A consumer's request passes the queue again after each wait, because one event can wake thousands of them.
//   - Held requests leave slots for ordinary ones under every limit, and end if their client dies.
//
// The limiter's lock is taken before that of the queue.
package front
