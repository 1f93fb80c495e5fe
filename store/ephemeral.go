package store

import (
	"bytes"

	"github.com/lookupd/lookupd/registry"
)

// An ephemeral topic outlives its last nsqd if it has durable channels, because its next nsqd must create them. From
// RepairFormat on, it goes once those channels have been deleted, in lookupd or on the nsqds.

func (v *View) tracksWithdrawals(topic string) bool {
	return registry.IsEphemeral(topic) && v.hasFormat(RepairFormat)
}

// dropSpentTopic removes an ephemeral topic that has had an nsqd, and that no channel needs any more. A channel that an
// nsqd has unregistered counts as deleted only after a ConfirmDeletion, because nsqd may have been shutting down.
func (c *Change) dropSpentTopic(topic string) {
	if !c.tracksWithdrawals(topic) || !c.hasLostItsNSQDs(topic) {
		return
	}
	absence, _ := c.absenceRow(topic)
	isSpent := !c.hasDurableChannel(topic) || absence.cause == causeDeleted && c.hasOnlyWithdrawnChannels(topic)
	if isSpent {
		c.dropTopic(topic, absence.producer)
	}
}

// hasLostItsNSQDs reports whether a topic has had an nsqd since it was last created, and has none now.
func (v *View) hasLostItsNSQDs(topic string) bool {
	u, _ := v.unusedRow(Name{Topic: topic})
	return u.use != neverUsed
}

// hasOnlyWithdrawnChannels reports whether each durable channel of a topic was unregistered by its last nsqd.
func (v *View) hasOnlyWithdrawnChannels(topic string) bool {
	for channel := range v.keys(topicsTable, channelPrefix(topic)) {
		if u, _ := v.unusedRow(Name{Topic: topic, Channel: channel}); isDurable(channel) && u.use != wasWithdrawn {
			return false
		}
	}
	return true
}

// UnconfirmedEphemeralTopics returns the UnconfirmedDeletions that may remove their topic, with the nsqd of each.
func (v *View) UnconfirmedEphemeralTopics() map[registry.ConfirmDeletion]registry.ProducerID {
	all := map[registry.ConfirmDeletion]registry.ProducerID{}
	for key, row := range v.rows(peersTable, []byte{absenceTag}) {
		if bytes.IndexByte(key, '#') < 0 { // Most rows are of durable topics, and are not worth an allocation.
			continue
		}
		topic := string(key)
		if a := v.decodeAbsence(topic, row); v.tracksWithdrawals(topic) && v.isUnconfirmedDeletion(a) {
			all[registry.ConfirmDeletion{Topic: topic, UnregisteredAt: a.index}] = a.producer
		}
	}
	return all
}
