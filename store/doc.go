// Package store is the registry's tables at one log index, in a bbolt file.
//
// View answers queries from one read transaction. Change applies commands in a write
// transaction, which may take the commands of many log entries. Both read only the keys
// that belong to the answer or the command, so their cost does not grow with the rest of
// the registry. Rows are stored by topic, and indexes in memory find them in other orders.
//
// The log and the snapshots are the source of truth. The state file is rebuilt from them
// at each start, so it is never synced, and never used after a restart.
//
// Invariants:
//
//   - A Change depends on the state and its arguments alone: no clock, no random
//     number, no order of a map. Peers that applied the same log therefore have the same
//     rows, byte for byte. View.Hash is updated with every row, so that peers can compare.
//   - The applied index and term are in the transaction that applied them.
//   - A refused command changed nothing, except that DeletePendingChannel always records its deletion.
//
// The package does not check limits: they would have to be the same on every peer for
// ever. Whoever proposes a command checks them before. It does not encode commands, and of
// snapshots the rows alone (package fsm does the rest). The data directory and raft's log
// are in the packages below this one, which share nothing with it but the errors in errors.go.
//
// Any goroutine may use a State. A View or Change belongs to the function that it was
// given to, and one goroutine uses a Snapshot at a time.
package store
