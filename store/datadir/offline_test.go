package datadir_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/lookupd/lookupd/store/datadir"
)

func TestDirectoryInUseIsNotOpenedOffline(t *testing.T) {
	t.Parallel()
	d := openDir(t, t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		if _, err := datadir.OpenOffline(d.Path()); !errors.Is(err, datadir.ErrLocked) {
			t.Errorf("OpenOffline() = %v, want ErrLocked", err)
		}
		if _, err := datadir.Reset(d.Path()); !errors.Is(err, datadir.ErrLocked) {
			t.Errorf("Reset() = %v, want ErrLocked", err)
		}
	})
}
