package store

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// cause says how a topic lost its last nsqd. The numbers are stored and never change.
type cause byte

const (
	causeLeft cause = 0
	// causeUnregistered means that the nsqd gave up the topic while it was connected. An nsqd that is shutting down
	// can do that too, so it counts as a deletion only while that connection lasts, or after ConfirmDeletion.
	causeUnregistered cause = 1
	causeDeleted      cause = 2
	causeDrained      cause = 3
)

// absenceRow is written when a topic loses its last undrained nsqd, and removed when it gets one again. Drained nsqds
// do not count, because one that still has the topic must not hide the crash of the nsqd that replaced it.
type absenceRow struct {
	index        uint64
	at           int64
	cause        cause
	acknowledged bool
	session      session // With causeUnregistered, session is the one that must stay open. Otherwise it is zero.
	producer     registry.ProducerID
}

func (a absenceRow) encode() []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(make([]byte, 0, 64), a.index), uint64(a.at))
	b = appendBool(append(b, byte(a.cause)), a.acknowledged)
	for _, n := range []uint64{uint64(a.session.peer), a.session.epoch, a.session.seq} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, a.producer...)
}

func (v *View) decodeAbsence(topic string, row []byte) absenceRow {
	r := reader{rest: row}
	a := absenceRow{index: r.uvarint(), at: int64(r.uvarint()), cause: cause(r.byte()), acknowledged: r.byte() != 0}
	a.session = session{peer: r.number(), epoch: r.uvarint(), seq: r.uvarint()}
	a.producer = registry.ProducerID(r.rest)
	if r.failed || a.cause > causeDrained {
		v.damaged(peersTable, absenceKey(topic))
	}
	return a
}

// absenceRow returns the row of a topic that has no undrained nsqd. If none is stored, it derives one from what formats
// before RetirementFormat record, which never shows that the absence was planned. It returns false if the topic is
// not known to have had an nsqd.
func (v *View) absenceRow(topic string) (absenceRow, bool) {
	if row := v.get(peersTable, absenceKey(topic)); row != nil {
		return v.decodeAbsence(topic, row), true
	}
	for p := range v.rows(topicsTable, registrationKey(topic, "", "")) {
		return absenceRow{producer: registry.ProducerID(p)}, true
	}
	d, known := v.Departure(topic)
	return absenceRow{index: d.Index, at: d.At, producer: d.Producer}, known
}

func (v *View) hasUndrainedNSQD(topic string) bool { return v.summary(topic).undrained > 0 }

// isUnconfirmedDeletion reports whether the nsqd gave up the topic in a session that is still open and not suspended.
func (v *View) isUnconfirmedDeletion(a absenceRow) bool {
	if a.cause != causeUnregistered {
		return false
	}
	sessions, _, _ := v.sessions(a.producer)
	return slices.Contains(sessions, a.session)
}

// unregisteredIn returns the absence of the topics that p gives up while it has the session.
func unregisteredIn(s session, p registry.ProducerID) absenceRow {
	s.suspended = false
	return absenceRow{cause: causeUnregistered, session: s, producer: p}
}

// beginAbsence stores a with this entry's index and time, unless the topic has an undrained nsqd or its absence began
// earlier.
func (c *Change) beginAbsence(topic string, a absenceRow) {
	if !c.hasFormat(RetirementFormat) || c.hasUndrainedNSQD(topic) {
		return
	}
	if key := absenceKey(topic); c.get(peersTable, key) == nil {
		a.index, a.at = c.meta.Index, c.at
		c.put(peersTable, key, nil, a.encode())
	}
}

// endAbsence is called when p registers the topic or is undrained.
func (c *Change) endAbsence(topic string, p registry.ProducerID) {
	key := absenceKey(topic)
	if row := c.get(peersTable, key); row != nil && !c.IsDrained(p) {
		c.remove(peersTable, key, row)
	}
}

// Absence explains why lookups return no nsqd for the topic. It returns false if they return one, or if the topic is
// not known to have had one. It ignores repairs, which are brief and no incident.
func (v *View) Absence(topic string) (registry.Absence, bool) { return v.absence(topic, nil) }

func (v *View) absence(topic string, cache nsqdCache) (registry.Absence, bool) {
	var hidden []registry.Absence
	for l := range v.listings(cache, ByRepair, topic) {
		if l.Hidden == 0 {
			return registry.Absence{}, false
		}
		if l.Hidden&ByDrain == 0 { // The absence row covers drained nsqds.
			hidden = append(hidden, registry.Absence{NSQD: l.NSQD, State: l.Hidden.state(), Connected: l.rows.active()})
		}
	}
	if len(hidden) > 0 {
		a := slices.MinFunc(hidden, func(a, b registry.Absence) int { return registry.SoonestBack(a.State, b.State) })
		a.Lost = true
		return a, true
	}
	row, known := v.absenceRow(topic)
	if !known {
		return registry.Absence{}, false
	}
	n := cache.get(v, []byte(row.producer))
	a := registry.Absence{NSQD: row.producer, At: row.at, Connected: n.active(), Acknowledged: row.acknowledged}
	switch {
	case row.cause == causeDeleted, v.isUnconfirmedDeletion(row):
		a.State = registry.IsDeleted
	case row.cause == causeDrained:
		a.State = registry.IsDrained
	case n.drain.finished: // The topic reached the nsqd after its drain, or the drain predates RetirementFormat.
		a.State, a.Lost = registry.IsDrained, !a.Acknowledged
	default:
		// An ephemeral topic is meant to go with its last nsqd. It still exists only for the sake of its channels.
		a.State, a.Lost = registry.IsGone, !a.Acknowledged && !registry.IsEphemeral(topic)
	}
	return a, true
}

// namedTopics is how many topics LostTopics names for each nsqd.
const namedTopics = 3

// LostTopics returns the topics whose Absence is an incident, grouped by nsqd and state, the largest group first.
func (v *View) LostTopics() []registry.LostTopics {
	type key struct {
		nsqd  registry.ProducerID
		state registry.NSQDState
	}
	groups, cache := map[key]registry.LostTopics{}, nsqdCache{}
	for _, topic := range v.Topics() {
		a, _ := v.absence(topic, cache)
		if !a.Lost {
			continue
		}
		group := groups[key{a.NSQD, a.State}]
		group.NSQD, group.State, group.Connected = a.NSQD, a.State, a.Connected
		group.Topics, group.At = group.Topics+1, max(group.At, a.At)
		if len(group.First) < namedTopics {
			group.First = append(group.First, topic)
		}
		groups[key{a.NSQD, a.State}] = group
	}
	lost := make([]registry.LostTopics, 0, len(groups))
	for _, group := range groups {
		lost = append(lost, group)
	}
	slices.SortFunc(lost, func(a, b registry.LostTopics) int {
		return cmp.Or(cmp.Compare(b.Topics, a.Topics), cmp.Compare(a.NSQD, b.NSQD), cmp.Compare(a.State, b.State))
	})
	return lost
}

// Acknowledge makes a lost topic no incident until it has had an nsqd again. It does nothing if the topic was lost
// after log index listedAt, or if its nsqd is only silent or tombstoned.
func (c *Change) Acknowledge(topic string, listedAt uint64) registry.Result {
	if a, _ := c.Absence(topic); !a.CanAcknowledge() {
		return registry.ResultUnchanged
	}
	row, _ := c.absenceRow(topic)
	if row.index > listedAt {
		return registry.ResultUnchanged
	}
	row.acknowledged = true
	c.replace(peersTable, absenceKey(topic), row.encode())
	c.remember(registry.TopicAcknowledged, Name{Topic: topic}, "")
	return registry.ResultChanged
}

// UnconfirmedDeletions returns a command for each topic that its last nsqd has given up without disconnecting.
func (v *View) UnconfirmedDeletions() (all []registry.ConfirmDeletion) {
	for topic, row := range v.rows(peersTable, []byte{absenceTag}) {
		if a := v.decodeAbsence(string(topic), row); v.isUnconfirmedDeletion(a) {
			all = append(all, registry.ConfirmDeletion{Topic: string(topic), UnregisteredAt: a.index})
		}
	}
	return all
}

// CanConfirm reports whether a ConfirmDeletion would take effect.
func (v *View) CanConfirm(d registry.ConfirmDeletion) bool {
	row, _ := v.absenceRow(d.Topic)
	return row.index == d.UnregisteredAt && v.isUnconfirmedDeletion(row)
}

// ConfirmDeletion records that the nsqd which gave up the topic at log index unregisteredAt has deleted it. It does
// nothing if the nsqd has disconnected or the topic has had an nsqd since.
func (c *Change) ConfirmDeletion(topic string, unregisteredAt uint64) registry.Result {
	if !c.CanConfirm(registry.ConfirmDeletion{Topic: topic, UnregisteredAt: unregisteredAt}) {
		return registry.ResultUnchanged
	}
	row, _ := c.absenceRow(topic)
	row.cause, row.session = causeDeleted, session{}
	c.replace(peersTable, absenceKey(topic), row.encode())
	c.remember(registry.TopicWithdrawn, Name{Topic: topic}, row.producer)
	c.dropSpentTopic(topic)
	return registry.ResultChanged
}
