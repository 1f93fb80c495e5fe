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

// reacher is a Verifier that also tries the address that a client announces. It is not part of Verifier because a new
// method would break other implementations of that interface.
type reacher interface {
	// Reach returns an error unless the nsqd exists that the client claims to be. If atSource is true, the result is as
	// good as that of Verify.
	Reach(ctx context.Context, client registry.ProducerInfo) (startTime int64, atSource bool, err error)
}

func reach(ctx context.Context, v Verifier, client registry.ProducerInfo) (startTime int64, atSource bool, err error) {
	if r, ok := v.(reacher); ok {
		return r.Reach(ctx, client)
	}
	startTime, err = v.Verify(ctx, client)
	return startTime, true, err
}

// processFinder is a Verifier that looks for one process, and is separate for the same reason as reacher.
type processFinder interface {
	// Responds reports whether the process of an nsqd that started at startTime responds at any of its addresses.
	Responds(ctx context.Context, nsqd registry.ProducerInfo, startTime int64) bool
}

func responds(ctx context.Context, v Verifier, nsqd registry.ProducerInfo, startTime int64) bool {
	if f, ok := v.(processFinder); ok {
		return f.Responds(ctx, nsqd, startTime)
	}
	got, err := v.Verify(ctx, nsqd)
	return err == nil && got == startTime
}

// nameLister is the type of the deprecated Config.NSQDs.
type nameLister interface {
	ListNames(ctx context.Context, nsqd registry.ProducerInfo) (map[string][]string, error)
}
