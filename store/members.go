package store

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// Members returns the cluster as a leader has last recorded it. found is false if none has.
func (v *View) Members() (m registry.Members, found bool) {
	found = v.readRow(membersKey(), func(r reader) bool {
		m = registry.Members{ClusterID: r.text(), Leader: registry.NodeID(r.text())}
		for len(r.rest) > 0 && !r.failed {
			m.Peers = append(m.Peers, registry.NodeID(r.text()))
		}
		return !r.failed
	})
	return m, found
}

// RecordMembers stores the members, and adds to the history how they differ from those before. The first record adds
// nothing, because it is unknown when those peers joined.
func (c *Change) RecordMembers(now registry.Members) registry.Result {
	before, found := c.Members()
	switch {
	case !found:
	case before.Equal(now):
		return registry.ResultUnchanged
	case before.ClusterID != now.ClusterID: // Only a recovery gives a cluster another ID.
		c.rememberCluster(registry.ClusterRecovered, now.Leader, "")
	default:
		if before.Leader != now.Leader {
			c.rememberCluster(registry.LeaderElected, now.Leader, "")
		}
		for _, id := range before.Peers {
			if !slices.Contains(now.Peers, id) {
				c.rememberCluster(registry.PeerRemoved, id, c.By)
			}
		}
		for _, id := range now.Peers {
			if !slices.Contains(before.Peers, id) {
				c.rememberCluster(registry.PeerJoined, id, "")
			}
		}
	}
	row := appendText(appendText(nil, now.ClusterID), string(now.Leader))
	for _, id := range now.Peers {
		row = appendText(row, string(id))
	}
	c.replace(peersTable, membersKey(), row)
	return registry.ResultChanged
}

// RecordEvent adds an operation on the cluster to the history. member is the peer that it concerns, if any.
func (c *Change) RecordEvent(kind registry.EventKind, member registry.NodeID) registry.Result {
	c.rememberCluster(kind, member, c.By)
	return registry.ResultChanged
}

func (c *Change) rememberCluster(kind registry.EventKind, member registry.NodeID, by string) {
	c.past = append(c.past, registry.Past{
		First: c.meta.Index, Last: c.meta.Index, Began: c.at, Ended: c.at, Kind: kind, Count: 1,
		Member: member, By: by, Origin: c.origin,
	})
}
