package datadir_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/raftlog"
)

// Only a file that is too small to have been used may be taken for the torn first write, and removed.
func TestDamagedLogIsKeptWithoutItsIdentity(t *testing.T) {
	t.Parallel()
	d := openDir(t, t.TempDir())
	_, l := mustStart(t, d)
	must(t, l.StoreLog(command(1, 1, "acknowledged"+strings.Repeat("x", 64<<10))))
	must(t, errors.Join(l.Close(), os.Remove(d.Path("node.json"))))
	flip(t, d.Path("raft", "raft.db"), "acknowledged")
	if _, err := d.OpenLog(raftlog.Config{}); !errors.Is(err, store.ErrDamaged) {
		t.Errorf("OpenLog() = %v, want ErrDamaged", err)
	}
}
