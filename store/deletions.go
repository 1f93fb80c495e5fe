package store

import "encoding/binary"

// The state records the log index of deletions under a 16-bit hash of the name. That bounds the number of rows, so none
// has to expire. The price is that DeletedAfter can be true because another name with the same hash was deleted.

func (c *Change) recordDeletion(name Name) {
	if c.hasFormat(SessionFormat) {
		c.replace(peersTable, deletionKey(name), binary.AppendUvarint(nil, c.meta.Index))
	}
}

// DeletedAfter reports whether the name does not exist, and may have been deleted by an operator after a log index,
// alone or with its topic. It knows no deletion from before SessionFormat.
func (v *View) DeletedAfter(name Name, index uint64) bool {
	if v.Exists(name.Topic, name.Channel) {
		return false
	}
	return v.lastDeletion(name) > index || name.Channel != "" && v.lastDeletion(Name{Topic: name.Topic}) > index
}

func (v *View) lastDeletion(name Name) uint64 { return v.indexRow(deletionKey(name)) }
