package reference

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// end is how a name lost its last holder.
type end struct {
	withdrawn bool // withdrawn is set if the nsqd unregistered the name.
	recreated bool // recreated is set if an operator has created the name since.
}

// absence is how a topic lost its last undrained nsqd.
type absence struct {
	index    uint64
	producer registry.ProducerID
	// withdrawnIn is set if the nsqd unregistered the topic. That session must stay open until the confirmation.
	withdrawnIn registry.SessionID
	confirmed   bool
}

// noteGivenUp is called when no peer holds a name for p any more.
func (r *Registry) noteGivenUp(name registry.Name, p registry.ProducerID) {
	wasLast, withdrawn := len(r.Names[name]) == 0, r.withdrawing != registry.SessionID{}
	if wasLast {
		r.ends[name] = end{withdrawn: withdrawn && r.format >= repairFormat}
	}
	if name.Channel != "" {
		return
	}
	if wasLast && withdrawn { // The very last nsqd can delete the topic even if it is drained.
		delete(r.absences, name.Topic)
	}
	r.updateAbsence(name.Topic, p)
}

// updateAbsence begins or ends the absence of a topic, after a change of p's registration or drain.
func (r *Registry) updateAbsence(topic string, p registry.ProducerID) {
	for h := range r.Names[registry.Name{Topic: topic}] {
		if !r.Drains[h.Producer].Finished {
			delete(r.absences, topic)
			return
		}
	}
	if _, found := r.absences[topic]; !found {
		r.absences[topic] = absence{index: r.index, producer: p, withdrawnIn: r.withdrawing}
	}
}

// noteDrainChanged is called when the drain of p has finished or was removed.
func (r *Registry) noteDrainChanged(p registry.ProducerID) {
	for _, topic := range r.Topics() {
		if r.Offers(p, registry.Name{Topic: topic}) {
			r.updateAbsence(topic, p)
		}
	}
}

// endOrphan closes a session. Unless it is lost, the nsqd has withdrawn what only that session held.
func (r *Registry) endOrphan(m registry.EndOrphan) {
	for _, node := range r.peers {
		session, isOpen := r.Sessions[Holder{m.Producer, node}]
		if isOpen && node != m.Session.Node && !m.Lost {
			r.withdrawing = session.ID
			break
		}
	}
	r.close(m.Session, m.Producer)
}

func (r *Registry) confirmDeletion(m registry.ConfirmDeletion) {
	a := r.absences[m.Topic]
	session, isOpen := r.Sessions[Holder{a.producer, a.withdrawnIn.Node}]
	isConnected := isOpen && session == registry.SessionState{ID: a.withdrawnIn}
	if isConnected && a.index == m.UnregisteredAt && !a.confirmed {
		a.confirmed = true
		r.absences[m.Topic] = a
		r.dropIfSpent(m.Topic)
	}
}

// IsWithdrawn reports whether an ephemeral topic only awaits the confirmation of its deletion. Clients then see its
// channels, but not the topic.
func (r *Registry) IsWithdrawn(topic string) bool {
	a := r.absences[topic]
	isUnconfirmed := a.withdrawnIn != registry.SessionID{} && !a.confirmed
	return r.Exists(topic, "") && isUnconfirmed && r.isSpent(topic, true)
}

// dropIfSpent ends an ephemeral topic that has lost its last nsqd, unless a durable channel was not deleted.
func (r *Registry) dropIfSpent(topic string) {
	if r.format >= repairFormat && r.isSpent(topic, r.absences[topic].confirmed) {
		r.deleteTopic(topic)
	}
}

func (r *Registry) isSpent(topic string, confirmed bool) bool {
	last, ended := r.ends[registry.Name{Topic: topic}]
	isNeeded := func(channel string) bool {
		e := r.ends[registry.Name{Topic: topic, Channel: channel}]
		isDeleted := e.withdrawn && !e.recreated && confirmed
		return !registry.IsEphemeral(channel) && !isDeleted
	}
	return registry.IsEphemeral(topic) && ended && !last.recreated &&
		!slices.ContainsFunc(r.Lookup(topic).Channels, isNeeded)
}
