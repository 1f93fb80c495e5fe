package main

import "github.com/lookupd/lookupd/store"

func (d *daemon) checkDisk() {
	var (
		size    int64
		applied uint64
	)
	err := d.node.View(func(v *store.View) error {
		size = v.FileSize()
		applied, _ = v.Applied()
		return nil
	})
	if err == nil { // View fails only during shutdown.
		d.pressure.measureDisk(size)
		d.pressure.checkSnapshot(d.dir, size, applied)
	}
}
