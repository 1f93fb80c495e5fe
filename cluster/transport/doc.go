// Package transport connects the peers of one cluster over TCP: one listener carries
// raft's streams and the calls of peerpb side by side. Read call.go and direct.go for the
// way of a call, transport.go and guard.go for raft, handshake.go for how both begin.
//
// Every connection, whichever way it is used, begins with a handshake
// (handshake.go) in which both sides say who they are. It keeps out foreign
// clusters, removed peers, releases that are too old (protocol.go), a peer that is
// not the one that was meant, the older start of a peer whose data directory was
// copied or restored, and the second of two processes that run from copies of one (starts.go).
//
// The package does not know what a batch or a read index means, never sends a
// call on or again, keeps no membership and finds nobody: it asks
// Config.Resolve for an address when it dials (dial.go).
//
// With Config.Certificates every connection is mutual TLS 1.3 (tls.go), and only
// those take part in a handshake who have shown a certificate of a peer of the
// same cluster. The certificates may change at any time. Connections that
// were made with older ones, or are an hour old, are replaced by the side that
// dialled them, without a failure, and ended by the other side if it must.
//
// Invariants:
//   - No byte of a connection reaches raft or a Handler before both sides
//     accepted the handshake.
//   - With certificates nothing of ours is sent or read before the other side
//     has proven whose certificate it shows.
//   - ErrUnreachable is only returned when no byte of the call was sent.
//   - A call ends when its context does, whatever the other side does.
//   - Memory that a connection takes before its handshake is bounded, and so is
//     the number of such connections: 16 handshakes are under way and 48 wait.
//   - A length in a Raft message takes little memory until its bytes have arrived (msgpack.go).
//   - At most 192 connections that came in are open, 8 of one peer.
//   - Raft sees no request that was not checked against the peer at the other
//     end of its connection (guard.go).
//   - An attempt to connect takes 1 s at most, and a connection whose other side
//     vanished is closed within 4 s (on other systems than Linux, when data is
//     under way, at its deadline).
//   - After Disconnect no connection is open. After Close no goroutine of the
//     package runs; those of net/rpc and raft that read from a connection are about
//     to end.
//
// Locks: Network.mu and conns.mu are never held together, nor during I/O.
package transport
