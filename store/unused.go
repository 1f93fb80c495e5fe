package store

import (
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// unusedRow exists for each name that no nsqd has, unless it was already unused before RetirementFormat.
type unusedRow struct {
	index uint64 // index is the log entry that last asked to create the name, or removed its last registration.
	at    int64
	use   use
}

// use says how a name came to have no nsqd. The numbers are stored and never change.
type use byte

const (
	neverUsed use = 0
	wasUsed   use = 1
	// wasWithdrawn means that the last nsqd has unregistered the name. It is stored from RepairFormat on, and only for
	// an ephemeral topic and its channels.
	wasWithdrawn use = 2
)

func (u unusedRow) encode() []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(make([]byte, 0, 16), u.index), uint64(u.at))
	return append(b, byte(u.use))
}

func (v *View) unusedRow(name Name) (u unusedRow, found bool) {
	found = v.readRow(unusedKey(name), func(r reader) bool {
		u = unusedRow{index: r.uvarint(), at: int64(r.uvarint()), use: use(r.byte())}
		return !r.failed && len(r.rest) == 0
	})
	return u, found
}

// markUnused records that no nsqd has the name from this entry on.
func (c *Change) markUnused(name Name, u use) {
	if c.hasFormat(RetirementFormat) {
		c.replace(peersTable, unusedKey(name), unusedRow{index: c.meta.Index, at: c.at, use: u}.encode())
	}
}

// Unused returns the channels of a topic that no nsqd has, followed by the topic if no nsqd has that either.
func (v *View) Unused(topic string) []registry.UnusedName {
	all := []registry.UnusedName{}
	for _, channel := range append(v.Channels(topic), "") {
		if !v.Exists(topic, channel) || v.IsOffered(topic, channel) {
			continue
		}
		name := registry.UnusedName{Name: Name{Topic: topic, Channel: channel}, Use: registry.UseUnknown}
		if u, found := v.unusedRow(name.Name); found {
			name.Use, name.Since = registry.UseNever, u.at
			if u.use != neverUsed {
				name.Use = registry.UseEnded
			}
		}
		all = append(all, name)
	}
	return all
}

// Prune deletes a channel, or a topic without channels, if it has been unused ever since log index listedAt.
func (c *Change) Prune(name Name, listedAt uint64) registry.Result {
	u, _ := c.unusedRow(name) // A name without a row has been unused since before RetirementFormat.
	switch {
	case !c.Exists(name.Topic, name.Channel), c.IsOffered(name.Topic, name.Channel), u.index > listedAt:
		return registry.ResultUnchanged
	case name.Channel != "":
		c.deleteChannel(name) // The topic is left to a Prune of its own.
		return registry.ResultChanged
	case c.CountChannels(name.Topic) > 0:
		return registry.ResultUnchanged
	}
	return c.DeleteTopic(name.Topic)
}
