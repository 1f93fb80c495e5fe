package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/raftlog"
)

// replica is this peer's Raft instance, with the queries that the library lacks.
type replica struct {
	*raft.Raft
	entries *raftlog.Log
	state   *fsm.FSM
}

// leaderID returns the leader that Raft knows right now, or "". A leaderWatch lags slightly behind.
func (r *replica) leaderID() registry.NodeID {
	_, id := r.LeaderWithID()
	return registry.NodeID(id)
}

// voters returns the voters of the latest configuration, which may be uncommitted.
func (r *replica) voters() (ids []registry.NodeID) {
	for _, server := range r.GetConfiguration().Configuration().Servers {
		if server.Suffrage == raft.Voter {
			ids = append(ids, registry.NodeID(server.ID))
		}
	}
	return ids
}

// lastEntry returns the position of the last entry in the log, or in the snapshot that replaced it.
func (r *replica) lastEntry() (term, index uint64) {
	term, index, err := r.entries.LastTermIndex()
	if err != nil || index == 0 {
		index, term = r.state.Applied()
	}
	return term, index
}

// ping returns once Raft's main loop has finished its current work. It sends a request that Raft
// rejects in every state, because the library has no call for this purpose.
func (r *replica) ping(ctx context.Context) error {
	done := make(chan struct{})
	go func() { // Exits when Raft responds or shuts down.
		defer close(done)
		_ = r.BootstrapCluster(raft.Configuration{}).Error()
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// errFuturePending means that the context was done before Raft had resolved a future.
var errFuturePending = errors.New("raft has not responded yet")

// awaitFuture waits for a future or for ctx. A future has no deadline of its own, and Raft may
// leave it unresolved at shutdown.
func awaitFuture(ctx context.Context, future raft.Future) error {
	result := make(chan error, 1)
	go func() { result <- future.Error() }()
	select {
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", errFuturePending, ctx.Err())
	case err := <-result:
		return err
	}
}

// without returns a copy of ids that lacks the excluded ones.
func without(ids []registry.NodeID, excluded ...registry.NodeID) []registry.NodeID {
	return slices.DeleteFunc(slices.Clone(ids), func(id registry.NodeID) bool { return slices.Contains(excluded, id) })
}
