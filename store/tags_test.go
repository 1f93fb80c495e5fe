package store_test

import (
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestTransactionSeesRowsOfATagThatWasEmpty(t *testing.T) {
	w := newWorld(t)
	// Draining reads one row, and Drained a range.
	drains := func(c *store.Change) []any { return []any{c.Draining(id("p1")), len(c.Drained())} }
	w.do(func(c *store.Change) registry.Result {
		expect(t, "before the first drain", drains(c), "[false 0]")
		c.SetDrain(id("p1"), true)
		expect(t, "in the same transaction", drains(c), "[true 1]")
		return changed
	})
	w.do(func(c *store.Change) registry.Result {
		expect(t, "another nsqd", c.Draining(id("p2")), false)
		expect(t, "in the next transaction", drains(c), "[true 1]")
		c.SetDrain(id("p1"), false)
		expect(t, "after the last drain", drains(c), "[false 0]")
		return changed
	})
}
