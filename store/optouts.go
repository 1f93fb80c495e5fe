package store

import (
	"encoding/binary"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// An opt-out records that a durable channel was deleted on an nsqd, so that no repair creates it there again. nsqd can
// send the same UNREGISTER when it shuts down or deletes the whole topic. An opt-out therefore lapses with the session
// or the topic, unless the leader has confirmed it.

// optOutIndex returns the log index at which p opted out of a channel, or 0.
func (v *View) optOutIndex(name Name, p registry.ProducerID) uint64 {
	return v.indexRow(optOutKey(name, p))
}

// putOptOut writes an opt-out. Its hostname is empty if p is not connected.
func (c *Change) putOptOut(name Name, p registry.ProducerID) {
	nsqd, _, _ := c.Producer(p)
	c.replace(peersTable, optOutKey(name, p), appendText(binary.AppendUvarint(nil, c.meta.Index), nsqd.Hostname))
}

// optOutsOf returns the channels of a topic that an nsqd has opted out of.
func (v *View) optOutsOf(at placement) (names []Name) {
	if !v.hasRows(placementKey(optOutTag, placement{topic: at.topic})) {
		return nil
	}
	for channel := range v.scanCandidates(optOutsByNSQD, at) {
		if name := (Name{Topic: at.topic, Channel: channel}); v.optOutIndex(name, at.nsqd) != 0 {
			names = append(names, name)
		}
	}
	return names
}

// hasRows reports whether a key of the peers table begins with prefix.
func (v *View) hasRows(prefix []byte) bool {
	for range v.rows(peersTable, prefix) {
		return true
	}
	return false
}

// dropForeignOptOuts is called before an nsqd gets a topic. It must not inherit the opt-outs of another host that had
// its address.
func (c *Change) dropForeignOptOuts(at placement) {
	for _, name := range c.optOutsOf(at) {
		r := reader{rest: c.get(peersTable, optOutKey(name, at.nsqd))}
		nsqd, _, _ := c.Producer(at.nsqd)
		if _, hostname := r.uvarint(), r.text(); hostname != "" && hostname != nsqd.Hostname {
			c.dropOptOut(name, at.nsqd)
		}
	}
}

// optOut is called when a peer reports the UNREGISTER of a channel that it holds.
func (c *Change) optOut(peer uint32, name Name, p registry.ProducerID) {
	if c.optOutIndex(name, p) != 0 {
		return
	}
	c.putOptOut(name, p)
	c.put(peersTable, unconfirmedKey(name, p), nil, binary.AppendUvarint(nil, uint64(peer)))
	// A registration can outlast its opt-out, because other peers get the UNREGISTER later or never.
	for other := range c.rows(topicsTable, registrationKey(name.Topic, name.Channel, "")) {
		if c.optOutIndex(name, registry.ProducerID(other)) == 0 {
			return
		}
	}
	row := c.channelRow(name)
	row.retiredBy = p
	c.putChannelRow(name, row)
}

// optIn is called when a peer begins to hold a channel for p.
func (c *Change) optIn(name Name, p registry.ProducerID) {
	row := c.channelRow(name)
	wasRetired := c.isRetired(name, row)
	if index := c.optOutIndex(name, p); index != 0 {
		isLate := c.ReceivedAfter != 0 && c.ReceivedAfter < index
		if isLate && c.get(peersTable, unconfirmedKey(name, p)) == nil {
			return // The peer was cut off with a REGISTER from before the deletion.
		}
		c.dropOptOut(name, p)
	}
	if wasRetired {
		c.introduceChannel(name)
	} else if row.retiredBy != "" {
		row.retiredBy = ""
		c.putChannelRow(name, row)
	}
}

func (c *Change) dropOptOut(name Name, p registry.ProducerID) {
	c.discard(peersTable, optOutKey(name, p))
	c.discard(peersTable, unconfirmedKey(name, p))
}

// dropOptOuts removes all opt-outs of a channel.
func (c *Change) dropOptOuts(name Name) {
	for _, p := range appendKeys[registry.ProducerID](nil, c.View, peersTable, optOutKey(name, "")) {
		c.dropOptOut(name, p)
	}
}

// unconfirmed returns the unconfirmed opt-outs whose keys have a prefix.
func (v *View) unconfirmed(prefix []byte) (all []registry.ConfirmOptOut) {
	for suffix := range v.rows(peersTable, prefix) {
		nsqd, rest := splitKey(slices.Concat(prefix[1:], suffix))
		topic, channel := splitKey(rest)
		name, p := Name{Topic: string(topic), Channel: string(channel)}, registry.ProducerID(nsqd)
		all = append(all, registry.ConfirmOptOut{Name: name, Producer: p, UnregisteredAt: v.optOutIndex(name, p)})
	}
	return all
}

// UnconfirmedOptOuts returns a command for each durable channel that an nsqd has unregistered in an open session.
func (v *View) UnconfirmedOptOuts() []registry.ConfirmOptOut {
	return v.unconfirmed([]byte{unconfirmedTag})
}

// ConfirmOptOut makes an opt-out last until its nsqd registers the channel again, or an operator requires it anew. It
// does nothing if the opt-out has ended.
func (c *Change) ConfirmOptOut(o registry.ConfirmOptOut) registry.Result {
	key := unconfirmedKey(o.Name, o.Producer)
	if c.optOutIndex(o.Name, o.Producer) != o.UnregisteredAt || c.get(peersTable, key) == nil {
		return registry.ResultUnchanged
	}
	c.discard(peersTable, key)
	c.reviewGapsOf(o.Name.Topic)
	return registry.ResultChanged
}

// lapseSessionOptOuts is called when the session of p on a peer ends or is replaced.
func (c *Change) lapseSessionOptOuts(peer uint32, p registry.ProducerID) {
	for _, o := range c.unconfirmed(unconfirmedPrefix(p)) {
		if c.indexRow(unconfirmedKey(o.Name, p)) == uint64(peer) {
			c.lapse(o.Name, p)
		}
	}
}

// lapseTopicOptOuts is called when p unregisters a topic.
func (c *Change) lapseTopicOptOuts(topic string, p registry.ProducerID) {
	for _, o := range c.unconfirmed(unconfirmedKey(Name{Topic: topic}, p)) {
		c.lapse(o.Name, p)
	}
}

// lapse undoes optOut.
func (c *Change) lapse(name Name, p registry.ProducerID) {
	c.dropOptOut(name, p)
	c.review(placement{name.Topic, p}, mayBeBare)
	if row := c.channelRow(name); row.retiredBy == p {
		row.retiredBy = ""
		c.putChannelRow(name, row)
	}
}
