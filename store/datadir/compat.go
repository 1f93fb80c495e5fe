package datadir

import "github.com/hashicorp/raft"

// SnapshotMeta is the name that release c8ce488 had for the elements of Offline.Snapshots.
//
// Deprecated: Use raft.SnapshotMeta.
type SnapshotMeta = raft.SnapshotMeta
