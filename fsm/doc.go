// Package fsm is the replicated state machine: it turns raft's log into
// changes of store.State, and tells what it did.
//
// It decodes an entry into registry commands, applies them, publishes their
// events in a Feed and the index that waiters wait for, and writes and reads snapshots.
// What a command does is package store's; who may propose it, and when, is package
// cluster's. Nothing that is applied reads a clock, draws a random number or depends
// on map order.
//
// Invariants:
//
//   - The state, its hash and every result depend on the log alone, not on how
//     raft groups entries into batches.
//   - A batch (origin, epoch, number) takes effect once; what is proposed twice
//     gives the stored results, what is late gives nothing.
//   - The order of publication is: commit, feed, applied index. So who has
//     waited for an index reads a state and a feed that have it.
//   - An entry that this binary does not understand ends the process. It is
//     never skipped.
//   - A snapshot that is damaged, or another cluster's, changes nothing.
//
// Apply, ApplyBatch, Snapshot and Restore are raft's to call, from its one FSM
// goroutine; Persist and Release come from another. Everything else may be
// called from anywhere. No lock is held while another is taken or while calling out.
package fsm
