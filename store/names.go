package store

import (
	"cmp"

	"github.com/lookupd/lookupd/registry"
)

// CreateTopic makes the topic exist.
func (c *Change) CreateTopic(topic string) registry.Result {
	return result(c.create(Name{Topic: topic}))
}

// CreateChannel makes the channel and its topic exist.
func (c *Change) CreateChannel(topic, channel string) registry.Result {
	changed := c.create(Name{Topic: topic})
	return result(c.create(Name{Topic: topic, Channel: channel}) || changed)
}

// DeleteTopic removes the topic with its channels and all their registrations.
func (c *Change) DeleteTopic(topic string) registry.Result {
	c.recordDeletion(Name{Topic: topic}) // Even if the topic does not exist, because a REGISTER of it may be pending.
	if !c.Exists(topic, "") {
		return registry.ResultUnchanged
	}
	c.dropTopic(topic, "")
	c.recordListingChange()
	return registry.ResultChanged
}

// DeleteChannel removes the channel and its registrations. It is refused if there is no such channel. An ephemeral
// topic stays, unless it was kept only for the sake of its channels.
func (c *Change) DeleteChannel(topic, channel string) registry.Result {
	if !c.Exists(topic, channel) {
		return registry.ResultChannelNotFound
	}
	c.deleteChannel(Name{Topic: topic, Channel: channel})
	c.dropSpentTopic(topic)
	return registry.ResultChanged
}

// DeletePendingChannel is DeleteChannel, but records the deletion even if there is no such channel.
func (c *Change) DeletePendingChannel(m registry.DeletePendingChannel) registry.Result {
	name := Name{Topic: m.Topic, Channel: m.Channel}
	if c.Exists(name.Topic, name.Channel) {
		return c.DeleteChannel(name.Topic, name.Channel)
	}
	if c.recordDeletion(name); !m.Listed {
		return registry.ResultChannelNotFound
	}
	c.note(registry.ChannelDeleted, name, "")
	return registry.ResultChanged
}

func (c *Change) deleteChannel(name Name) {
	c.recordDeletion(name)
	c.dropRegistrations(name)
	c.dropChannel(name)
	c.note(registry.ChannelDeleted, name, "")
}

// create adds a name on request. If it exists without an nsqd, it counts as created anew, so that prune spares it.
func (c *Change) create(name Name) bool {
	added := c.addName(name)
	c.touchName(name)
	if added || !c.IsOffered(name.Topic, name.Channel) {
		c.markUnused(name, neverUsed)
	}
	return added
}

// addName makes a topic exist, or a channel of one that exists.
func (c *Change) addName(name Name) bool {
	key := nameKey(name)
	if c.get(topicsTable, key) != nil {
		return false
	}
	c.putName(key, nil, nameIndexes{created: c.meta.Index})
	if name.Channel == "" {
		c.meta.Topics++
		c.note(registry.TopicCreated, name, "")
	} else {
		c.meta.Channels++
		c.note(registry.ChannelCreated, name, "")
		if isDurable(name.Channel) {
			c.touchName(Name{Topic: name.Topic})
		}
		if c.tracksChannel(name) {
			c.introduceChannel(name)
		}
	}
	return true
}

// dropIfUnused removes an ephemeral topic or channel without registrations. p had the last one.
func (c *Change) dropIfUnused(name Name, p registry.ProducerID) bool {
	if !registry.IsEphemeral(cmp.Or(name.Channel, name.Topic)) || c.get(topicsTable, nameKey(name)) == nil {
		return false
	}
	for range c.rows(topicsTable, registrationKey(name.Topic, name.Channel, "")) {
		return false
	}
	switch {
	case name.Channel != "":
		c.dropChannel(name)
		c.note(registry.ChannelDeleted, name, p)
	case c.hasFormat(SessionFormat) && c.hasDurableChannel(name.Topic):
		return false // The next nsqd that gets the topic must create those channels.
	default:
		c.dropTopic(name.Topic, p)
	}
	return true
}

func (v *View) hasDurableChannel(topic string) bool {
	for channel := range v.rows(topicsTable, channelPrefix(topic)) {
		if isDurable(string(channel)) {
			return true
		}
	}
	return false
}

func isDurable(channel string) bool { return !registry.IsEphemeral(channel) }

// dropChannel removes a channel that has no registrations.
func (c *Change) dropChannel(name Name) {
	c.discard(topicsTable, nameKey(name))
	c.discard(peersTable, unusedKey(name))
	c.meta.Channels--
	if c.tracksChannel(name) {
		c.forgetChannel(name)
	}
}

// dropTopic removes a topic with all that belongs to it. p is as in dropIfUnused, or "".
func (c *Change) dropTopic(topic string, p registry.ProducerID) {
	for _, channel := range c.Channels(topic) {
		name := Name{Topic: topic, Channel: channel}
		c.dropRegistrations(name)
		c.dropChannel(name)
	}
	c.dropRegistrations(Name{Topic: topic})
	c.discard(topicsTable, nameKey(Name{Topic: topic}))
	c.dropLegacyGaps(topic)
	for _, at := range c.placements(awayTag, topic) {
		c.discard(peersTable, placementKey(awayTag, at))
	}
	c.discard(peersTable, departureKey(topic))
	c.discard(peersTable, absenceKey(topic))
	c.discard(peersTable, unusedKey(Name{Topic: topic}))
	c.meta.Topics--
	c.note(registry.TopicDeleted, Name{Topic: topic}, p)
}

// dropRegistrations removes the registrations of the channel, or the topic's
// own if the channel is "".
func (c *Change) dropRegistrations(name Name) {
	for _, p := range c.producersOf(name) {
		key := registrationKey(name.Topic, name.Channel, p)
		h, old, _ := c.registration(key)
		c.removeRegistration(key, name, p, old, h)
	}
}

// producersOf returns the producers with a registration of name.
func (v *View) producersOf(name Name) []registry.ProducerID {
	return appendKeys[registry.ProducerID](nil, v, topicsTable, registrationKey(name.Topic, name.Channel, ""))
}
