package reference

import (
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// end is how a name lost its last holder.
type end struct {
	index    uint64
	producer registry.ProducerID
	// withdrawnIn is set if the nsqd unregistered the name. That session must stay open until the confirmation.
	withdrawnIn registry.SessionID
	confirmed   bool
	recreated   bool // recreated is set if an operator has created the name since.
}

func (e end) isWithdrawn() bool { return e.withdrawnIn != registry.SessionID{} }

// noteWithdrawn marks those of the names that have just lost their last holder as withdrawn in the session of h.
func (r *Registry) noteWithdrawn(names []registry.Name, h Holder) {
	for _, name := range names {
		if e, found := r.ends[name]; found && r.format >= repairFormat {
			e.withdrawnIn = r.Sessions[h].ID
			r.ends[name] = e
		}
	}
}

// endOrphan closes a session. Unless it is lost, the nsqd has withdrawn what only that session held.
func (r *Registry) endOrphan(m registry.EndOrphan) {
	before := r.Held(Holder{m.Producer, m.Session.Node})
	if r.close(m.Session, m.Producer); m.Lost {
		return
	}
	for _, node := range r.peers {
		if h := (Holder{m.Producer, node}); r.Sessions[h] != (registry.SessionState{}) {
			r.noteWithdrawn(before, h)
			return
		}
	}
}

func (r *Registry) confirmDeletion(m registry.ConfirmDeletion) {
	name := registry.Name{Topic: m.Topic}
	e := r.ends[name]
	session := r.Sessions[Holder{e.producer, e.withdrawnIn.Node}]
	if r.Exists(m.Topic, "") && e.index == m.UnregisteredAt && e.isWithdrawn() && !e.confirmed &&
		session == (registry.SessionState{ID: e.withdrawnIn}) {
		e.confirmed = true
		r.ends[name] = e
		r.dropIfSpent(m.Topic)
	}
}

// dropIfSpent ends an ephemeral topic that has lost its last nsqd, unless a durable channel was not deleted.
func (r *Registry) dropIfSpent(topic string) {
	last, ended := r.ends[registry.Name{Topic: topic}]
	isNeeded := func(channel string) bool {
		e := r.ends[registry.Name{Topic: topic, Channel: channel}]
		return !registry.IsEphemeral(channel) && (!e.isWithdrawn() || e.recreated || !last.confirmed)
	}
	if r.format >= repairFormat && registry.IsEphemeral(topic) && ended && !last.recreated &&
		!slices.ContainsFunc(r.Lookup(topic).Channels, isNeeded) {
		r.deleteTopic(topic)
	}
}
