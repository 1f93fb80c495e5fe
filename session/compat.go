package session

import (
	"context"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/registry"
)

// availability is the node's decision whether this peer can serve. It is not part of Cluster because
// a new method would break other implementations of that interface.
type availability interface {
	Serving() error
	UnavailableFor() time.Duration
}

var _ availability = (*cluster.Node)(nil)

func availabilityOf(c Cluster) availability {
	if a, ok := c.(availability); ok {
		return a
	}
	return leaderAvailability{c}
}

// leaderAvailability adapts a Cluster that only knows whether it has a leader.
type leaderAvailability struct{ Cluster }

func (a leaderAvailability) Serving() error {
	if !a.HasLeader() {
		return cluster.ErrNoQuorum
	}
	return nil
}

func (leaderAvailability) UnavailableFor() time.Duration { return 0 }

// nameLister is the type of the deprecated Config.NSQDs.
type nameLister interface {
	ListNames(ctx context.Context, nsqd registry.ProducerInfo) (map[string][]string, error)
}
