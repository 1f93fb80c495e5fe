package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// fanOut sends a status request to several peers concurrently, in one or more rounds. A decision that needs only some
// of the responses does not wait for a peer that hangs. One goroutine uses it, and must call close.
type fanOut struct {
	// These hold the latest result of each peer. A peer that is in neither has not responded yet.
	statuses peerStatuses
	errs     peerErrors

	ids     []registry.NodeID
	call    func(registry.NodeID) callResult
	cancel  context.CancelFunc
	calls   sync.WaitGroup
	pending map[registry.NodeID]bool
	results chan callResult
}

type callResult struct {
	id     registry.NodeID
	status *peerpb.StatusResponse
	err    error
}

// statusCall sends one request. It must return when ctx is done.
type statusCall func(ctx context.Context, id registry.NodeID) (*peerpb.StatusResponse, error)

// enoughFunc reports whether the results of a round suffice for a decision.
type enoughFunc func(peerStatuses, peerErrors) bool

// everybody makes a round wait for all peers.
func everybody(peerStatuses, peerErrors) bool { return false }

// newFanOut returns a fanOut whose calls end after timeout, or when ctx is done.
func newFanOut(ctx context.Context, ids []registry.NodeID, timeout time.Duration, call statusCall) *fanOut {
	ctx, cancel := context.WithCancel(ctx)
	return &fanOut{
		statuses: peerStatuses{}, errs: peerErrors{}, ids: ids, cancel: cancel,
		pending: map[registry.NodeID]bool{}, results: make(chan callResult, len(ids)),
		call: func(id registry.NodeID) callResult {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			status, err := call(ctx, id)
			return callResult{id: id, status: status, err: err}
		},
	}
}

// round calls each peer that has no call in flight, and waits for the results. Once they are enough, the other peers
// that it has called get grace to respond too. Their calls then stay in flight, and a later round collects them, so a
// slow peer is still heard.
func (f *fanOut) round(enough enoughFunc, grace time.Duration) {
	called := map[registry.NodeID]bool{}
	for _, id := range f.ids {
		if !f.pending[id] {
			f.pending[id], called[id] = true, true
			f.calls.Go(func() { f.results <- f.call(id) })
		}
	}
	statuses, errs := peerStatuses{}, peerErrors{}
	var graceOver <-chan time.Time
	for len(f.pending) > 0 {
		if graceOver == nil && enough(statuses, errs) {
			graceOver = time.After(grace)
		}
		if graceOver != nil && len(called) == 0 {
			return
		}
		select {
		case <-graceOver:
			return
		case r := <-f.results:
			delete(f.pending, r.id)
			delete(called, r.id)
			r.storeIn(statuses, errs)
			r.storeIn(f.statuses, f.errs)
		}
	}
}

func (r callResult) storeIn(statuses peerStatuses, errs peerErrors) {
	if r.err != nil {
		errs[r.id] = r.err
		delete(statuses, r.id)
	} else {
		statuses[r.id] = r.status
		delete(errs, r.id)
	}
}

// unheard returns the peers whose first call is still in flight.
func (f *fanOut) unheard() (ids []registry.NodeID) {
	for id := range f.pending {
		if f.statuses[id] == nil && f.errs[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// close cancels the calls in flight and waits for them.
func (f *fanOut) close() {
	f.cancel()
	f.calls.Wait()
}
