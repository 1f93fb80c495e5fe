package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const hashCheckInterval = 10 * time.Second

// hashChecker detects diverging replicas by comparing the hashes of their states at equal indexes.
type hashChecker struct {
	id      registry.NodeID
	log     *slog.Logger
	metrics *Metrics
	onFatal func(error)
	raft    *replica
	fsm     *fsm.FSM
	peers   *peerClient

	divergedAt atomic.Uint64 // The index at which the last check found a difference, or 0.
}

func (h *hashChecker) run(ctx context.Context) { periodic.Run(ctx, hashCheckInterval, h.check) }

// check stops this peer if a majority agrees on another hash. If it is unclear which peer is wrong,
// check only reports the difference.
func (h *hashChecker) check(ctx context.Context) {
	mine, members := h.fsm.HashMarks(), h.raft.members()
	if len(mine) == 0 {
		return
	}
	var others []map[uint64]uint64
	for _, status := range h.peers.statuses(ctx, without(members, h.id)) {
		if isA316488(status) {
			continue
		}
		marks := map[uint64]uint64{}
		for _, m := range status.HashMarks {
			marks[m.Index] = m.Hash
		}
		others = append(others, marks)
	}
	index, certain := difference(mine, others, len(members))
	h.divergedAt.Store(index)
	switch {
	case index == 0:
		h.metrics.hashChecks.WithLabelValues("equal").Inc()
	case certain:
		h.onFatal(fmt.Errorf("%w: this peer's registry differs from the other peers' at index %d",
			store.ErrDamaged, index))
	default:
		h.metrics.hashChecks.WithLabelValues("different").Inc()
		h.log.Error("peers have different data, and it is not clear which is right: see docs/runbooks/StateDiffers.md",
			"index", index, "peers", len(members))
	}
}

// difference returns an index at which this peer differs from another one, or 0. certain is true if
// a majority of the peers agrees on a different hash at that index.
func difference(mine []fsm.HashMark, others []map[uint64]uint64, peers int) (index uint64, certain bool) {
	for _, m := range mine {
		votes := map[uint64]int{}
		for _, marks := range others {
			if hash, ok := marks[m.Index]; ok && hash != m.Hash {
				votes[hash]++
			}
		}
		for _, count := range votes {
			if count > peers/2 {
				return m.Index, true
			}
			if index == 0 {
				index = m.Index
			}
		}
	}
	return index, false
}
