package store

import "github.com/lookupd/lookupd/registry"

// IndexedTopics returns the topics that a command or query about an nsqd reads.
func (v *View) IndexedTopics(p registry.ProducerID) []string { return v.topicsOf(p) }
