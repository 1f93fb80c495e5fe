package store

import "github.com/lookupd/lookupd/registry"

// IndexedTopics returns the topics that a command or query about an nsqd reads.
func (v *View) IndexedTopics(p registry.ProducerID) []string { return v.topicsOf(p) }

// Rows calls fn for every row that Hash covers, by table and key. fn must not keep the bytes.
func (v *View) Rows(fn func(table string, key, value []byte)) {
	v.each(func(t table, key, value []byte) { fn(t.String(), key, value) })
}
