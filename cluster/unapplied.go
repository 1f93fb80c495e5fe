package cluster

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
)

// unappliedCache holds the deletions in a range of the log.
type unappliedCache struct {
	mu          sync.Mutex
	first, last uint64
	deletions   fsm.Deletions
}

// UnappliedDeletions returns the names that are deleted in the part of the log that a restarted peer has not applied
// again yet. The peer may have applied those entries before its restart, so it must not serve the names from its
// snapshot. It returns nil once the peer is ready. The caller must not change the map.
func (n *Node) UnappliedDeletions() map[registry.Name]bool {
	if n.Ready() == nil {
		return nil
	}
	applied, _ := n.fsm.Applied()
	last := n.raft.LastIndex()
	c := &n.unapplied
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.first == applied+1 && c.last == last {
		return c.deletions
	}
	c.first, c.last, c.deletions = applied+1, last, nil
	for index := c.first; index <= last; index++ {
		var entry raft.Log
		if n.raftLog.GetLog(index, &entry) == nil { // Raft may have removed the entry meanwhile.
			c.deletions.Add(&entry)
		}
	}
	return c.deletions
}
