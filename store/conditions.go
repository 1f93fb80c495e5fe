package store

import (
	"bytes"
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// LastChange returns the log index of the latest change that a command's sender must have seen for the command to be
// safe, or 0 if there is none. It knows no change from before ConditionFormat.
//
// A topic or channel changes when it is created, even if it exists, and when it gains an nsqd. A topic also changes
// when it gains a durable channel. Drains and addresses change with each command that an operator sends for them.
func (v *View) LastChange(command registry.Command) uint64 {
	if name, found := registry.Target(command); found {
		return v.nameIndexes(name).changed
	}
	switch c := command.(type) {
	case registry.SetDrain:
		return v.indexRow(settingKey(drainKey(c.Producer)))
	case registry.SetAddress:
		return v.indexRow(settingKey(addressKey(c.Network, c.NSQD)))
	}
	return 0
}

// CreatedAt returns the log index at which a topic or channel came into existence. It returns 0 if that was before
// RepairFormat, or if the name does not exist.
func (v *View) CreatedAt(name Name) uint64 { return v.nameIndexes(name).created }

// nameIndexes are the log indexes in the row of a topic or channel. Those that the row lacks are 0.
type nameIndexes struct {
	changed  uint64 // changed exists from ConditionFormat on, and the others from RepairFormat on.
	created  uint64
	relisted uint64 // relisted is the latest RelistTopic.
}

func (v *View) nameIndexes(name Name) nameIndexes {
	return v.decodeName(nameKey(name), v.get(topicsTable, nameKey(name)))
}

func (v *View) decodeName(key, row []byte) (n nameIndexes) {
	r := reader{rest: row[min(len(noFlags), len(row)):]}
	for _, index := range []*uint64{&n.changed, &n.created, &n.relisted} {
		if len(r.rest) > 0 {
			*index = r.uvarint()
		}
	}
	if r.failed {
		v.damaged(topicsTable, key)
	}
	return n
}

// nameRow returns the start of the row of a topic or channel that changes in this entry: its flags and, from
// ConditionFormat on, the log index.
func (c *Change) nameRow() []byte {
	if !c.hasFormat(ConditionFormat) {
		return []byte(noFlags)
	}
	return binary.AppendUvarint([]byte(noFlags), c.meta.Index)
}

// putName writes the row of a topic or channel that changes in this entry. old is nil if the name is new.
func (c *Change) putName(key, old []byte, n nameIndexes) {
	row := c.nameRow()
	if c.hasFormat(RepairFormat) {
		row = binary.AppendUvarint(binary.AppendUvarint(row, n.created), n.relisted)
	}
	if !bytes.Equal(old, row) {
		c.put(topicsTable, key, old, row)
	}
}

// touchName records a change of a topic or channel that exists.
func (c *Change) touchName(name Name) {
	key := nameKey(name)
	if old := c.get(topicsTable, key); old != nil {
		c.putName(key, old, c.decodeName(key, old))
	}
}

// touchSetting records that an operator has set or removed the row with this key. Like deletions, these records are
// stored under a hash, so that they outlive the row and are still bounded in number.
func (c *Change) touchSetting(key []byte) {
	if c.By != "" && c.hasFormat(ConditionFormat) {
		c.replace(peersTable, settingKey(key), binary.AppendUvarint(nil, c.meta.Index))
	}
}

// indexRow reads a row of the peers table that holds a log index. It returns 0 if there is no such row.
func (v *View) indexRow(key []byte) (index uint64) {
	v.readRow(key, func(r reader) bool {
		index = r.uvarint()
		return !r.failed
	})
	return index
}
