package store

import (
	"bytes"
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// ConditionFormat is the first cluster format in which:
//
//   - the state records when a name, a drain or an address last changed, so that a late command can be refused;
//   - the history has joins, removals, changes of leader, restores and recoveries;
//   - a network outlives its last address.
const ConditionFormat = 6

// LastChange returns the log index of the latest change that a command's sender must have seen for the command to be
// safe, or 0 if there is none. It knows no change from before ConditionFormat.
//
// A topic or channel changes when it is created, even if it exists, and when it gains an nsqd. A topic also changes
// when it gains a durable channel. Drains and addresses change with each command that an operator sends for them.
func (v *View) LastChange(command registry.Command) uint64 {
	switch c := command.(type) {
	case registry.DeleteTopic:
		return v.nameChange(Name{Topic: c.Topic})
	case registry.DeleteChannel:
		return v.nameChange(Name(c))
	case registry.Tombstone:
		return v.nameChange(Name{Topic: c.Topic})
	case registry.SetDrain:
		return v.indexRow(settingKey(drainKey(c.Producer)))
	case registry.SetAddress:
		return v.indexRow(settingKey(addressKey(c.Network, c.NSQD)))
	}
	return 0
}

// nameRow returns the row of a topic or channel that changes in this entry: its flags and, from ConditionFormat on,
// the log index.
func (c *Change) nameRow() []byte {
	if !c.hasFormat(ConditionFormat) {
		return []byte(noFlags)
	}
	return binary.AppendUvarint([]byte(noFlags), c.meta.Index)
}

func (v *View) nameChange(name Name) uint64 {
	row := v.get(topicsTable, nameKey(name))
	if len(row) <= len(noFlags) {
		return 0
	}
	r := reader{rest: row[len(noFlags):]}
	index := r.uvarint()
	if r.failed {
		v.damaged(topicsTable, nameKey(name))
	}
	return index
}

// touchName records a change of a topic or channel that exists.
func (c *Change) touchName(name Name) {
	key, row := nameKey(name), c.nameRow()
	if old := c.get(topicsTable, key); old != nil && !bytes.Equal(old, row) {
		c.put(topicsTable, key, old, row)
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
func (v *View) indexRow(key []byte) uint64 {
	row := v.get(peersTable, key)
	if row == nil {
		return 0
	}
	r := reader{rest: row}
	index := r.uvarint()
	if r.failed {
		v.damaged(peersTable, key)
	}
	return index
}
