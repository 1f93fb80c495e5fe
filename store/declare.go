package store

import (
	"net"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/registry"
)

// Register makes id's peer hold the topic, and the channel unless it is "", for
// the producer. What is there stays as it is, a tombstone too.
func (c *Change) Register(id registry.SessionID, p registry.ProducerID, topic, channel string) registry.Result {
	return c.register(id, p, Name{Topic: topic, Channel: channel}, false)
}

func (c *Change) register(id registry.SessionID, p registry.ProducerID, name Name, wantsRepair bool) registry.Result {
	topic, channel := name.Topic, name.Channel
	sessions, _, _ := c.sessions(p)
	if c.find(sessions, id) < 0 {
		return registry.ResultSessionNotOpen
	}
	peer := c.number(id.Node)
	c.declaring = p
	defer func() { c.declaring = "" }()
	ofTopic, _, registered := c.registration(registrationKey(topic, "", p))
	if !registered {
		c.dropForeignOptOuts(placement{topic, p})
		c.displaceForeignRepair(placement{topic, p})
	}
	switch {
	case channel != "":
		c.closeLegacyGap(topic, p, isDurable(channel))
	case !c.hasFormat(RepairFormat):
		c.openLegacyGap(peer, p, topic, wantsRepair)
	case wantsRepair:
		c.requestRepair(placement{topic, p})
	}
	changed := !slices.Contains(ofTopic.peers, peer)
	if !registered { // Otherwise the topic exists.
		c.addName(Name{Topic: topic})
	}
	if changed {
		c.hold(peer, p, Name{Topic: topic})
	}
	if channel != "" {
		changed = c.addName(Name{Topic: topic, Channel: channel}) || changed
		changed = c.hold(peer, p, Name{Topic: topic, Channel: channel}) || changed
	}
	return result(changed)
}

// Unregister makes id's peer let go of the channel, or of the topic and all its
// channels if channel is "". The names stay, but an ephemeral one that is named
// here goes when nobody holds it, as in nsqlookupd even if nobody ever did.
func (c *Change) Unregister(id registry.SessionID, p registry.ProducerID, topic, channel string) registry.Result {
	return c.unregister(id, p, Name{Topic: topic, Channel: channel}, causeUnregistered)
}

// Release is like Unregister, but a topic that is left without an nsqd counts as lost and not as deleted.
func (c *Change) Release(id registry.SessionID, p registry.ProducerID, topic, channel string) registry.Result {
	return c.unregister(id, p, Name{Topic: topic, Channel: channel}, causeLeft)
}

func (c *Change) unregister(id registry.SessionID, p registry.ProducerID, name Name, why cause) registry.Result {
	sessions, _, _ := c.sessions(p)
	i := c.find(sessions, id)
	if i < 0 {
		return registry.ResultSessionNotOpen
	}
	peer := sessions[i].peer
	if why == causeUnregistered && c.tracksChannel(name) && c.Holds(id.Node, p, name.Topic, name.Channel) {
		c.optOut(peer, name, p)
	}
	changed := false
	if name.Channel == "" {
		c.lapseTopicOptOuts(name.Topic, p)
		changed = c.releaseChannels(peer, p, name.Topic)
	}
	changed = c.release(peer, p, name) || changed
	changed = c.dropIfUnused(name, p) || changed
	absence := absenceRow{cause: why, producer: p}
	if why == causeUnregistered {
		if absence = unregisteredIn(sessions[i], p); name.Channel == "" {
			c.closeLegacyGap(name.Topic, p, true)
			c.discard(peersTable, placementKey(awayTag, placement{name.Topic, p}))
		} else if changed {
			c.noteChannelDeletedOnNSQD(id.Node, name, p)
		}
	} else { // A peer also closes a large session topic by topic.
		c.recordAway(p, peer)
	}
	c.recordReleased(absence)
	return result(changed)
}

// hold adds the peer to the holders of a registration.
func (c *Change) hold(peer uint32, p registry.ProducerID, name Name) bool {
	key := registrationKey(name.Topic, name.Channel, p)
	h, old, _ := c.registration(key)
	i, held := slices.BinarySearch(h.peers, peer)
	if held {
		return false
	}
	c.noteHolder(name, p, h, peer, registry.ProducerAdded)
	h.peers = slices.Insert(h.peers, i, peer)
	c.putRegistration(key, name, p, old, h)
	if c.tracksChannel(name) {
		c.optIn(name, p)
	}
	return true
}

// releaseChannels takes the peer off the holders of each channel of a topic.
func (c *Change) releaseChannels(peer uint32, p registry.ProducerID, topic string) (changed bool) {
	for _, channel := range c.candidates(channelsByNSQD, placement{topic, p}) {
		if name := (Name{Topic: topic, Channel: channel}); c.release(peer, p, name) {
			c.dropIfUnused(name, p)
			changed = true
		}
	}
	return changed
}

// release takes the peer off the holders of a registration, which goes with its
// last holder, and its tombstone with it.
func (c *Change) release(peer uint32, p registry.ProducerID, name Name) bool {
	key := registrationKey(name.Topic, name.Channel, p)
	h, old, _ := c.registration(key)
	i := slices.Index(h.peers, peer)
	if i < 0 {
		return false
	}
	h.peers = slices.Delete(h.peers, i, i+1)
	c.noteHolder(name, p, h, peer, registry.ProducerRemoved)
	if len(h.peers) == 0 {
		c.removeRegistration(key, name, p, old, h)
		c.released = append(c.released, name)
		if c.tracksChannel(name) && c.optOutIndex(name, p) == 0 {
			c.review(placement{name.Topic, p}, mayBeBare)
		}
	} else {
		c.putRegistration(key, name, p, old, h)
	}
	return true
}

// recordReleased writes the absence and unused rows for the registrations that the command has removed. It
// writes one key range after the other, because bbolt splits pages only at the commit: alternating between two ranges
// would move all new rows of the second for each row of the first.
func (c *Change) recordReleased(a absenceRow) {
	released := c.released
	c.released = nil
	if !c.hasFormat(RetirementFormat) {
		return
	}
	// Ephemeral names may have been deleted with their last registration.
	released = slices.DeleteFunc(released, func(name Name) bool { return !c.Exists(name.Topic, name.Channel) })
	isWithdrawn := func(name Name) bool {
		return a.cause == causeUnregistered && c.tracksWithdrawals(name.Topic) && !c.IsOffered(name.Topic, name.Channel)
	}
	for _, name := range released {
		if name.Channel != "" {
			continue
		}
		if isWithdrawn(name) { // If the nsqd is drained, an earlier absence would keep this one from being confirmed.
			c.discard(peersTable, absenceKey(name.Topic))
		}
		c.beginAbsence(name.Topic, a)
	}
	for _, name := range released {
		if isWithdrawn(name) {
			c.markUnused(name, wasWithdrawn)
		} else if !c.IsOffered(name.Topic, name.Channel) {
			c.markUnused(name, wasUsed)
		}
	}
}

// isShown reports whether a lookup returns p because of h. No lookup shows who offers a channel.
func (c *Change) isShown(name Name, p registry.ProducerID, h registration) bool {
	return name.Channel == "" && c.hiddenBy(name.Topic, c.nsqd(p), h, 0) == 0
}

// noteHolder notes an event if lookups return p only while peer is a holder. others is the registration without peer.
func (c *Change) noteHolder(
	name Name, p registry.ProducerID, others registration, peer uint32, kind registry.EventKind,
) {
	if name.Channel != "" {
		return
	}
	n, alone := c.nsqd(p), registration{tombstonedAt: others.tombstonedAt, peers: []uint32{peer}}
	if !others.activeIn(n.sessions) && c.hiddenBy(name.Topic, n, alone, 0) == 0 {
		c.note(kind, name, p)
	}
}

// putRegistration writes a registration.
func (c *Change) putRegistration(key []byte, name Name, p registry.ProducerID, old []byte, h registration) {
	if old == nil {
		c.meta.Registrations++
		c.touchName(name)
		c.discard(peersTable, unusedKey(name))
		if name.Channel == "" {
			c.endAbsence(name.Topic, p)
			c.review(placement{name.Topic, p}, mayBeBare)
		} else if isDurable(name.Channel) {
			c.review(placement{name.Topic, p}, mayClose)
		}
	}
	c.put(topicsTable, key, old, h.encode())
}

// removeRegistration removes a registration with its tombstone.
func (c *Change) removeRegistration(key []byte, name Name, p registry.ProducerID, old []byte, h registration) {
	c.meta.Registrations--
	c.remove(topicsTable, key, old)
	if name.Channel == "" {
		c.departed(name.Topic, p)
		c.closeLegacyGap(name.Topic, p, false)
		c.review(placement{name.Topic, p}, mayClose)
	}
	if h.tombstonedAt != 0 {
		c.remove(tombstonesTable, tombstoneKey(name.Topic, p), []byte(noFlags))
	}
}

// Tombstone hides from topic the producers that node names; set again, it
// counts from this entry.
func (c *Change) Tombstone(topic, node string) registry.Result {
	changed, name := false, Name{Topic: topic}
	for _, p := range c.producersAt(topic, node) {
		_, info, _ := c.sessions(p)
		if !c.info(p, info).IsNode(node) {
			continue
		}
		key := registrationKey(topic, "", p)
		h, old, _ := c.registration(key)
		if h.tombstonedAt == c.meta.Index {
			continue
		}
		if h.tombstonedAt == 0 {
			c.put(tombstonesTable, tombstoneKey(topic, p), nil, []byte(noFlags))
		}
		c.note(registry.Tombstoned, name, p)
		c.noteShown(topic, p, c.isShown(name, p, h), false)
		h.tombstonedAt = c.meta.Index
		c.putRegistration(key, name, p, old, h)
		changed = true
	}
	return result(changed)
}

// producersAt returns the producers of a topic whose broadcast address is the host of node, sorted. node may have an
// IPv6 address with or without brackets.
func (v *View) producersAt(topic, node string) (all []registry.ProducerID) {
	host, _, _ := strings.CutLast(node, ":")
	for _, prefix := range []string{host + ":", net.JoinHostPort(host, "")} {
		for port := range v.rows(topicsTable, registrationKey(topic, "", registry.ProducerID(prefix))) {
			all = append(all, registry.ProducerID(prefix+string(port)))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// EndTombstone shows the producer again, unless its tombstone was set at
// another index than setAt or is gone.
func (c *Change) EndTombstone(topic string, p registry.ProducerID, setAt uint64) registry.Result {
	key := registrationKey(topic, "", p)
	h, old, _ := c.registration(key)
	if h.tombstonedAt == 0 || h.tombstonedAt != setAt {
		return registry.ResultUnchanged
	}
	h.tombstonedAt = 0
	name := Name{Topic: topic}
	c.putRegistration(key, name, p, old, h)
	c.note(registry.TombstoneEnded, name, p)
	c.noteShown(topic, p, false, c.isShown(name, p, h))
	c.remove(tombstonesTable, tombstoneKey(topic, p), []byte(noFlags))
	return registry.ResultChanged
}
