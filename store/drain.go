package store

import (
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// drain is the mark of an nsqd that is to be left.
type drain struct {
	setAt    uint64 // log index, never 0
	finished bool   // it is empty: lookups leave it out too
}

func (d drain) encode() []byte {
	if d.setAt == unknownIndex {
		return []byte{0}
	}
	b := binary.AppendUvarint(nil, d.setAt)
	if d.finished {
		b = append(b, 1)
	}
	return b
}

// drain returns the mark of p, which may be gone; the zero drain if it has none.
func (v *View) drain(p registry.ProducerID) drain {
	row := v.get(peersTable, drainKey(p))
	if row == nil {
		return drain{}
	}
	return v.decodeDrain(p, row)
}

func (v *View) decodeDrain(p registry.ProducerID, row []byte) drain {
	r := reader{rest: row}
	d := drain{setAt: r.uvarint(), finished: len(r.rest) > 0}
	switch {
	case len(row) == 1 && row[0] == 0:
		d.setAt = unknownIndex
	case r.failed || d.setAt == 0:
		v.damaged(peersTable, drainKey(p))
	}
	return d
}

// Draining reports whether publishers are to leave p, which may be gone.
func (v *View) Draining(p registry.ProducerID) bool { return v.drain(p).setAt != 0 }

// IsDrained reports whether the drain of p has finished, so that lookups omit it.
func (v *View) IsDrained(p registry.ProducerID) bool { return v.drain(p).finished }

// Drains returns the commands that finish all drains that are not finished, by producer,
// but for those that DrainsOfUnknownIndex returns.
func (v *View) Drains() (all []registry.FinishDrain) {
	for key, row := range v.rows(peersTable, []byte{drainTag}) {
		p := registry.ProducerID(key)
		if d := v.decodeDrain(p, row); !d.finished && d.setAt != unknownIndex {
			all = append(all, registry.FinishDrain{Producer: p, SetAt: d.setAt})
		}
	}
	return all
}

// Drained returns the nsqds that have a mark, whether they are there or not.
func (v *View) Drained() (all []registry.ProducerID) {
	return appendKeys(all, v, peersTable, []byte{drainTag})
}

// DrainsAway returns the nsqds that have a mark and are not connected, by producer.
func (v *View) DrainsAway() []registry.AwayNSQD {
	away := []registry.AwayNSQD{}
	for key, row := range v.rows(peersTable, []byte{drainTag}) {
		p := registry.ProducerID(key)
		if sessions, _, _ := v.sessions(p); !(producerRow{sessions: sessions}).active() {
			away = append(away, registry.AwayNSQD{ID: p, Drained: v.decodeDrain(p, row).finished})
		}
	}
	return away
}

// SetDrain marks the nsqd, whether it is there or not, or removes the mark.
func (c *Change) SetDrain(p registry.ProducerID, on bool) registry.Result {
	c.touchSetting(drainKey(p))
	d := c.drain(p)
	switch {
	case on == (d.setAt != 0):
		return registry.ResultUnchanged
	case on:
		c.put(peersTable, drainKey(p), nil, drain{setAt: c.meta.Index}.encode())
		c.note(registry.NSQDDraining, Name{}, p)
	default:
		c.remove(peersTable, drainKey(p), d.encode())
		c.note(registry.NSQDUndrained, Name{}, p)
		if d.finished {
			c.noteLookups(p, registry.ProducerAdded)
			for _, topic := range c.topicsOf(p) {
				c.endAbsence(topic, p)
			}
		}
	}
	return registry.ResultChanged
}

// FinishDrain has lookups leave the nsqd out, unless its mark is another one by now. A mark
// whose index is unknown here is the one that is meant: a later one would have an index.
func (c *Change) FinishDrain(p registry.ProducerID, setAt uint64) registry.Result {
	d := c.drain(p)
	if d.setAt == 0 || d.setAt != setAt && d.setAt != unknownIndex || d.finished {
		return registry.ResultUnchanged
	}
	c.noteLookups(p, registry.ProducerRemoved)
	c.put(peersTable, drainKey(p), d.encode(), drain{setAt: setAt, finished: true}.encode())
	c.note(registry.NSQDDrained, Name{}, p)
	for _, topic := range c.topicsOf(p) {
		c.beginAbsence(topic, absenceRow{cause: causeDrained, producer: p})
	}
	return registry.ResultChanged
}

// noteLookups notes the change for each topic whose lookups return p while it is not drained.
func (c *Change) noteLookups(p registry.ProducerID, kind registry.EventKind) {
	for _, topic := range c.topicsOf(p) {
		name := Name{Topic: topic}
		if h, _, _ := c.registration(registrationKey(topic, "", p)); c.isShown(name, p, h) {
			c.note(kind, name, p)
		}
	}
}
