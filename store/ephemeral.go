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
	if !c.tracksWithdrawals(topic) {
		return
	}
	if u, _ := c.unusedRow(Name{Topic: topic}); u.use == neverUsed { // That includes a topic that an nsqd has.
		return
	}
	absence, _ := c.absenceRow(topic)
	for _, channel := range c.Channels(topic) {
		u, _ := c.unusedRow(Name{Topic: topic, Channel: channel})
		if isDurable(channel) && (u.use != wasWithdrawn || absence.cause != causeDeleted) {
			return
		}
	}
	c.dropTopic(topic, absence.producer)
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
