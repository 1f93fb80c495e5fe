package store

import (
	"bytes"
	"iter"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// An ephemeral topic is withdrawn while it exists only because its deletion on its last nsqd has not been confirmed. As
// with nsqlookupd, clients then see its channels but not the topic. Earlier releases apply the same log without knowing
// this state, so no command may depend on it.

func (v *View) isWithdrawn(topic string) bool {
	return registry.IsEphemeral(topic) && v.summary(topic).withdrawn
}

// ShowsTopic reports whether a topic exists and is not withdrawn.
func (v *View) ShowsTopic(topic string) bool { return v.Exists(topic, "") && !v.isWithdrawn(topic) }

// reviewWithdrawal has updateWithdrawals look at a topic, after a change of its rows or those of a channel.
func (v *View) reviewWithdrawal(topic, channel []byte) {
	if bytes.IndexByte(topic, '#') < 0 { // Most rows are of durable topics, and are not worth an allocation.
		return
	}
	// A withdrawn topic returns only if its own rows change, so deleting its channels need not read the remaining ones.
	if len(channel) > 0 && v.isWithdrawn(string(topic)) {
		return
	}
	if v.withdrawals == nil {
		v.withdrawals = map[string]bool{}
	}
	v.withdrawals[string(topic)] = true
}

// updateWithdrawals derives which of the reviewed topics are withdrawn. It returns those for which that has changed.
func (v *View) updateWithdrawals() (changed []string) {
	for topic := range v.withdrawals {
		absence, _ := v.absenceRow(topic)
		withdrawn := absence.cause == causeUnregistered && v.hasLostItsNSQDs(topic) && v.hasOnlyWithdrawnChannels(topic)
		s := v.summary(topic)
		if s.withdrawn == withdrawn {
			continue
		}
		s.withdrawn = withdrawn
		v.setSummary(topic, s)
		if withdrawn {
			v.indexes.update(addEntries, withdrawnTopics, "", topic, "")
		} else {
			v.indexes.update(removeEntries, withdrawnTopics, "", topic, "")
		}
		changed = append(changed, topic)
	}
	v.withdrawals = nil
	slices.Sort(changed)
	return changed
}

// EndCommand updates which topics are withdrawn. The events report that as a deletion or creation, so that they agree
// with lookups. The history does not, because it is part of the rows.
func (c *Change) EndCommand() {
	for _, topic := range c.updateWithdrawals() {
		c.invalidateTopic(topic)
		switch {
		case c.isWithdrawn(topic):
			absence, _ := c.absenceRow(topic)
			c.emit(registry.TopicDeleted, Name{Topic: topic}, absence.producer)
		case c.Exists(topic, ""):
			c.emitReturn(topic)
		}
	}
	c.commandEvents = len(c.events)
}

// emitReturn reports a topic that is no longer withdrawn and its channels, ahead of the command's other events.
func (c *Change) emitReturn(topic string) {
	others := slices.Clone(c.events[c.commandEvents:])
	c.events = c.events[:c.commandEvents]
	c.emit(registry.TopicCreated, Name{Topic: topic}, "")
	for channel := range c.keys(topicsTable, channelPrefix(topic)) {
		isReported := slices.ContainsFunc(others, func(e registry.Event) bool { return e.Channel == channel })
		if !isReported {
			c.emit(registry.ChannelCreated, Name{Topic: topic, Channel: channel}, "")
		}
	}
	c.events = append(c.events, others...)
}

// WithdrawnTopics yields the names of the withdrawn topics.
func (v *View) WithdrawnTopics() iter.Seq[string] {
	return func(yield func(string) bool) {
		for topic := range v.indexes.from(withdrawnTopics, "", "") {
			if !yield(topic) {
				return
			}
		}
	}
}

// WithdrawnTopic is what the leader needs to keep or remove a withdrawn topic. It stays the same unless
// View.LookupChangedAfter says otherwise.
type WithdrawnTopic struct {
	NSQD    registry.ProducerID // NSQD has unregistered the topic.
	Peer    registry.NodeID     // Peer has reported that.
	At      int64               // At is when it happened, in Unix milliseconds.
	Durable int                 // Durable counts the durable channels that are not retired.

	// Deletion removes the topic as long as View.CanConfirm says so. Prunes removes it in any case, but like an
	// operator's delete, it can hold up a REGISTER. Neither touches a name that has been used again.
	Deletion registry.ConfirmDeletion
	Prunes   []registry.Command
	// Retired is the part of Prunes that removes the retired channels.
	Retired []registry.Prune
}

// Withdrawn describes a topic that WithdrawnTopics has yielded.
func (v *View) Withdrawn(topic string) WithdrawnTopic {
	a, _ := v.absenceRow(topic)
	w := WithdrawnTopic{
		NSQD: a.producer, Peer: v.node(a.session.peer), At: a.at,
		Deletion: registry.ConfirmDeletion{Topic: topic, UnregisteredAt: a.index},
	}
	for _, channel := range append(v.Channels(topic), "") {
		name := Name{Topic: topic, Channel: channel}
		u, _ := v.unusedRow(name)
		prune := registry.Prune{Topic: topic, Channel: channel, ListedAt: u.index}
		w.Prunes = append(w.Prunes, prune)
		switch {
		case !v.tracksChannel(name):
		case v.isRetired(name, v.channelRow(name)):
			w.Retired = append(w.Retired, prune)
		default:
			w.Durable++
		}
	}
	return w
}
