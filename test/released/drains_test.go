package released_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// follower is a peer of cluster format 2 whose proposals are committed at once.
type follower struct {
	*fsm.FSM
	t *testing.T
}

func (follower) Serving() error                              { return nil }
func (follower) ReadBarrier(context.Context) (uint64, error) { return 0, nil }

func (f follower) Propose(_ context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	index, _ := f.Applied()
	index++
	apply(f.t, f.FSM, index, fsm.Batch{Format: 2, Origin: "new-00000001", Epoch: 1, Number: index, Commands: commands})
	return nil, index, nil
}

// The snapshot of peer b has a drain mark without its log index. No leader could finish that drain.
func TestFollowerRenewsADrainMarkWithoutAnIndex(t *testing.T) {
	peer, err := datadir.OpenOffline(filepath.Join(unpack(t, filepath.Join("testdata", "a316488", "data.tgz")), "b"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = peer.Close() }()
	snapshot, err := peer.OpenSnapshot(peer.Snapshots[0].ID)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		f := newFSM(t, peer.Identity.ClusterID)
		if err := f.Restore(snapshot); err != nil {
			t.Fatal(err)
		}
		restoredAt, _ := f.Applied()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		duty.New(duty.Config{
			Cluster: follower{f, t}, Log: slog.New(slog.DiscardHandler), IsLeader: func() bool { return false },
		}).WatchDrains(ctx)
		err := f.View(func(v *store.View) error {
			if drains := v.Drains(); len(drains) != 1 || drains[0].SetAt != restoredAt+1 {
				t.Errorf("the drains are %v, want one that was set in entry %d", drains, restoredAt+1)
			}
			if index, _ := v.Applied(); index != restoredAt+1 {
				t.Errorf("the peer has written %d entries, want 1", index-restoredAt)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}
