package released_test

import (
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
)

// These uses of the API of c8ce488 must compile. The comparison with the latest release in make check
// does not cover them, because 9cabeae had broken them.
var (
	//lint:ignore SA1019 The deprecated name is what is tested.
	_ []datadir.SnapshotMeta = datadir.Offline{}.Snapshots

	_ = func(c *store.Change) { c.Entry(1, 1, "a") }
)
