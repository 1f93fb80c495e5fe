package store_test

import (
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

func TestDrainQueries(t *testing.T) {
	w := newWorld(t)
	w.must(open(nodeA, 1, "p2"), open(nodeA, 1, "p3"), suspend(nodeA, 1, "p3"), open(nodeA, 1, "p4"),
		drained("p1"), setDrain("p2", true), setDrain("p3", true))
	w = withRows(t, w, tables{"peers": {"dold:4150": "\x00"}}) // An early build stored a mark without its index.
	w.view(func(v *store.View) error {
		expect(t, "Drained", v.Drained(), "[old:4150 p1:4150 p2:4150 p3:4150]")
		expect(t, "Drains", v.Drains(), "[{p2:4150 6} {p3:4150 7}]")
		expect(t, "DrainsOfUnknownIndex", v.DrainsOfUnknownIndex(), "[old:4150]")
		expect(t, "DrainsAway", v.DrainsAway(), []registry.AwayNSQD{
			{ID: id("old")}, {ID: id("p1"), Drained: true}, {ID: id("p3")},
		})
		for host, want := range map[string]bool{"old": true, "p1": true, "p2": true, "p4": false} {
			expect(t, "Draining "+host, v.Draining(id(host)), want)
		}
		return nil
	})
	w.must(finishDrain("old", 3))
	expect(t, "marks without an index", query(w, (*store.View).DrainsOfUnknownIndex), "[]")
	w.view((*store.View).Check)
}
