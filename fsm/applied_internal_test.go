package fsm

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// A reader that has waited for an index must find it in the state and in the feed. The test holds the lock of the
// applied index, so it sees only what is published before that.
func TestAppliedIndexIsPublishedLast(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	publish := func(change func(*FSM)) *FSM {
		t.Helper()
		f, err := New(Config{
			Dir: t.TempDir(), ClusterID: func() string { return "c" }, Logger: slog.New(slog.DiscardHandler),
		})
		must(err)
		woken, done := f.feed.more, make(chan struct{})
		t.Cleanup(func() { <-done; must(f.Close()) })
		f.mu.Lock()
		defer f.mu.Unlock()
		go func() { defer close(done); change(f) }()
		testutil.Receive(t, woken, "the feed to wake its readers")
		must(f.View(func(v *store.View) error {
			if !v.Exists("t", "") {
				return errors.New("the state lacks the change")
			}
			return nil
		}))
		return f
	}
	data, err := EncodeBatch(Batch{Origin: "a", Commands: []registry.Command{registry.CreateTopic{Topic: "t"}}})
	must(err)
	source := publish(func(f *FSM) { f.Apply(&raft.Log{Index: 1, Term: 1, Data: data}) })
	snapshot, _, err := source.Save()
	must(err)
	defer snapshot.Close()
	publish(func(f *FSM) {
		if err := f.Restore(snapshot); err != nil {
			t.Error(err)
		}
	})
}
