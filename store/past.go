package store

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

const (
	maxHistoryRows = 1000 // The history and its archive each have this many rows at most.
	// A change joins one of the last mergedRows rows if that is of the same kind and cause, and began
	// less than mergeWindow ago: an nsqd that starts declares its names one by one. A peer's clock may
	// be wrong.
	mergedRows  = 4
	mergeWindow = 60_000 // ms
	// maxRowsPerEntry bounds the rows of one log entry: of further nsqds only the number is known.
	maxRowsPerEntry = 20
)

// remember notes a change for EndEntry. What nsqds register and lose is not kept for each topic.
func (c *Change) remember(kind registry.EventKind, name Name, p registry.ProducerID) {
	if !c.hasFormat(PastFormat) || kind == registry.ProducerAdded || kind == registry.ProducerRemoved {
		return
	}
	if p == "" {
		p = c.declaring
	}
	now := registry.Past{
		First: c.meta.Index, Last: c.meta.Index, Began: c.at, Ended: c.at, Kind: kind, Count: 1,
		Topic: name.Topic, Channel: name.Channel, Producer: p, By: c.By, Origin: c.origin,
	}
	if !isNamed(now) {
		ofNSQD := name.Topic == "" // these have a row each
		if ofNSQD && len(c.past) >= maxRowsPerEntry {
			now.Producer = ""
		}
		for i := range c.past {
			if one := &c.past[i]; one.Kind == kind && one.By == c.By && (one.Producer == now.Producer || !ofNSQD) {
				if one.Count++; one.Producer != now.Producer {
					one.Producer = ""
				}
				return
			}
		}
	}
	c.past = append(c.past, now)
}

// isNamed reports whether each such change has a row of its own, with all names: what somebody asked for and
// the lists of topics do not show, and what happened to a peer.
func isNamed(p registry.Past) bool {
	if p.Member != "" {
		return true
	}
	return p.By != "" && p.Kind != registry.TopicCreated && p.Kind != registry.ChannelCreated &&
		p.Kind != registry.TopicAcknowledged
}

// EndEntry updates the gaps, and stores what the entry's commands did for View.Past.
func (c *Change) EndEntry() {
	c.updateGaps()
	c.EndCommand()
	for _, now := range c.past {
		c.store(now)
	}
	c.past = nil
}

func (c *Change) store(now registry.Past) {
	last := uint64(0)
	isNear := func(one registry.Past) bool {
		after := now.Ended - one.Began
		return -mergeWindow < after && after < mergeWindow
	}
	// The topics of one acknowledgement share a row, but each request has its own.
	mayJoin := !isNamed(now) && now.Kind != registry.TopicAcknowledged
	for number, one := range c.latest(pastTag, mergedRows) {
		last = max(last, number)
		if mayJoin && one.Kind == now.Kind && one.By == now.By && one.Producer == now.Producer && isNear(one) {
			key := pastKey(pastTag, number)
			old := c.get(peersTable, key)
			one.Count, one.Last, one.Ended = one.Count+now.Count, now.Last, now.Ended
			c.put(peersTable, key, old, encodePast(one))
			return
		}
	}
	if evicted := c.appendPast(pastTag, last, encodePast(now)); evicted != nil && c.hasFormat(RetirementFormat) {
		c.archive(evicted)
	}
}

// appendPast adds a row after the one numbered last, and returns the row that it evicts, if any.
func (c *Change) appendPast(tag byte, last uint64, row []byte) (evicted []byte) {
	c.put(peersTable, pastKey(tag, last+1), nil, row)
	if last < maxHistoryRows {
		return nil
	}
	key := pastKey(tag, last+1-maxHistoryRows)
	evicted = bytes.Clone(c.get(peersTable, key))
	c.remove(peersTable, key, evicted)
	return evicted
}

// archive keeps an evicted row if an operator caused it, so that nsqds that come and go cannot displace it. The first
// evicted row is kept whatever its cause, because it marks the time since which the archive is complete.
func (c *Change) archive(row []byte) {
	last := uint64(0)
	for number := range c.latest(archiveTag, 1) {
		last = number
	}
	if one, _ := decodePast(row); one.By != "" || last == 0 {
		c.appendPast(archiveTag, last, row)
	}
}

// Past returns what happened lately, the newest first. Its older part has only the changes of operators: see PastReach.
func (v *View) Past() (all []registry.Past) {
	for _, one := range v.latest(pastTag, maxHistoryRows) {
		all = append(all, one)
	}
	for _, one := range v.latest(archiveTag, maxHistoryRows) {
		if one.By != "" {
			all = append(all, one)
		}
	}
	return all
}

// PastReach returns the times, in Unix milliseconds, since which Past has every change and every change that was
// requested over HTTP. Both are 0 if nothing is recorded.
func (v *View) PastReach() (all, people int64) {
	oldest := func(tag byte) int64 {
		for _, row := range v.rows(peersTable, []byte{tag}) {
			if one, _ := decodePast(row); one.Began != 0 { // A batch that was encoded before PastFormat has no time.
				return one.Began
			}
		}
		return 0
	}
	all = oldest(pastTag)
	return all, cmp.Or(oldest(archiveTag), all)
}

// latest walks back through the last rows of the history or of its archive.
func (v *View) latest(tag byte, most int) func(yield func(uint64, registry.Past) bool) {
	return func(yield func(uint64, registry.Past) bool) {
		b := v.bucket(peersTable)
		if b == nil {
			return
		}
		cursor := b.Cursor()
		back := cursor.Prev
		if next, _ := cursor.Seek([]byte{tag + 1}); next == nil {
			back = cursor.Last
		}
		for key, value := back(); most > 0 && len(key) == 9 && key[0] == tag; key, value = cursor.Prev() {
			one, ok := decodePast(value)
			if !ok {
				v.damaged(peersTable, key)
				return
			}
			if most--; !yield(binary.BigEndian.Uint64(key[1:]), one) {
				return
			}
		}
	}
}

func encodePast(p registry.Past) []byte {
	b := make([]byte, 0, 160)
	for _, n := range []uint64{p.First, p.Last, uint64(p.Began), uint64(p.Ended), uint64(p.Count)} {
		b = binary.AppendUvarint(b, n)
	}
	for _, text := range []string{string(p.Kind), p.Topic, p.Channel, string(p.Producer), p.By, string(p.Origin)} {
		b = appendText(b, text)
	}
	if p.Member != "" { // Only rows of ConditionFormat have this field.
		b = appendText(b, string(p.Member))
	}
	return b
}

func decodePast(value []byte) (registry.Past, bool) {
	r := reader{rest: value}
	p := registry.Past{
		First: r.uvarint(), Last: r.uvarint(), Began: int64(r.uvarint()), Ended: int64(r.uvarint()), Count: int(r.uvarint()),
		Kind: registry.EventKind(r.text()), Topic: r.text(), Channel: r.text(), Producer: registry.ProducerID(r.text()), By: r.text(), Origin: registry.NodeID(r.text()),
	}
	if len(r.rest) > 0 {
		p.Member = registry.NodeID(r.text())
	}
	return p, !r.failed && len(r.rest) == 0
}

// departed notes that p was the last nsqd of the topic, if it was.
func (c *Change) departed(topic string, p registry.ProducerID) {
	if !c.hasFormat(PastFormat) || c.IsOffered(topic, "") {
		return
	}
	row := binary.AppendUvarint(binary.AppendUvarint(make([]byte, 0, 64), c.meta.Index), uint64(c.at))
	c.replace(peersTable, departureKey(topic), append(row, p...))
}

// Departure returns which nsqd the topic had last, false if it has one, or is not known to have had one.
func (v *View) Departure(topic string) (d registry.Departure, known bool) {
	row := v.get(peersTable, departureKey(topic))
	if row == nil || v.IsOffered(topic, "") {
		return d, false
	}
	r := reader{rest: row}
	d = registry.Departure{Index: r.uvarint(), At: int64(r.uvarint()), Producer: registry.ProducerID(r.rest)}
	if r.failed {
		v.damaged(peersTable, departureKey(topic))
	}
	return d, !r.failed
}

// TopicNSQD is an nsqd that has a topic, and what lookups make of it.
type TopicNSQD struct {
	registry.ProducerInfo
	State    registry.NSQDState
	Draining bool // publishers leave it
}

// NSQDsOf returns all nsqds that have the topic, also those that lookups leave out.
func (v *View) NSQDsOf(topic string) []TopicNSQD {
	all := make([]TopicNSQD, 0, 4) // Most topics have a few nsqds.
	for l := range v.Listings(0, topic) {
		all = append(all, TopicNSQD{ProducerInfo: l.Info(), State: l.Hidden.state(), Draining: l.rows.drain.setAt != 0})
	}
	return all
}
