// Package datadir is a peer's data directory: the lock, the peer's identity, the
// addresses of other peers, raft's log (package raftlog) and raft's snapshots.
//
//	LOCK                 locked while a process uses the directory
//	node.json            Identity
//	peers.json           PeerAddress of each peer that was seen
//	raft/raft.db         the log
//	raft/raft.db.end     the index that the log has reached
//	raft/raft.db.commit  the last entry that is known to be committed
//	raft/snapshots/      Snapshots
//	raft/unusable/       damaged snapshots, moved there by Verify
//	state/               rebuilt at each start; package localpeer keeps the HTTP address there
//	before-reset-TIME/   all of this, moved there by Reset
//
// A start goes through it in this order:
//
//	       Check, CheckWrite  change nothing, so a running peer calls them too
//	dir := Open               locks the directory
//	id  := dir.LoadIdentity   or NewIdentity for a new peer
//	log := dir.OpenLog        checks every page and every entry
//	       dir.OpenSnapshots  removes what a crash left half-written
//	       dir.Verify         identity, log and snapshots belong together
//	id   = dir.NextEpoch      stores that this start has begun
//
// Then raft may start. Until NextEpoch the directory keeps all evidence: whatever is
// missing, damaged, older or another peer's is refused with an error that wraps
// store.ErrRefused or store.ErrDamaged. It is never repaired by truncating the log: a
// peer without its log would forget votes that it gave and entries that it
// acknowledged. It must come back with a new node id.
//
// When a method that writes returns nil, what it wrote survives a power cut.
//
// A running peer reaches its files through a pin, so it never writes to a directory that takes the name of its own. It
// writes nothing by name once its log is deleted. Maintain reports both, and other files that have gone missing.
//
// The package does not start raft and does not decide who votes. Whether another peer
// may use the same identity is decided by the handshake between peers, which compares
// epochs.
package datadir
