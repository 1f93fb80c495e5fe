// Package raftlog is raft's log and stable store: raft-boltdb, wrapped in what keeps
// a bad disk from becoming a wrong answer.
//
//   - Each entry carries a checksum from the leader that made it to every disk that
//     holds it. It is verified whenever the entry is stored or read.
//   - A vote and its term are stored in one write, so that no crash can separate them
//     (hashicorp/raft #661).
//   - What an installed snapshot has replaced is removed: it may never have been committed
//     (hashicorp/raft #697).
//   - The whole file is checked before it is opened, in a child process: bbolt panics on
//     some damaged files where nobody can recover (etcd-io/bbolt #446).
//   - The index of the last entry is also kept outside the file, because a damaged page can hide the newest entries.
//   - The log knows its lineage, and the last entry that was committed. Both outlast a restart.
//   - A failed write, a hung disk, or damage found while running ends the process.
//
// The package does not know the rest of the data directory. Whether the log belongs to
// this peer and continues its snapshots is decided in package datadir.
package raftlog
