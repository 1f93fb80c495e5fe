package store

import (
	"bytes"

	"go.etcd.io/bbolt"

	"github.com/lookupd/lookupd/registry"
)

// Topic returns what /lookup shows of a topic, and false if it does not exist or is withdrawn. Change.invalidate must
// know every kind of row that it reads.
func (v *View) Topic(topic string) (registry.Topic, bool) {
	t := registry.Topic{Channels: v.Channels(topic), Producers: []registry.ProducerInfo{}}
	for _, encoded := range v.AppendListed(nil, topic) {
		t.Producers = append(t.Producers, v.info("", encoded))
	}
	return t, v.ShowsTopic(topic)
}

// DecodeInfo decodes an element that AppendListed has added. ok is false if the View has met a damaged row.
func (v *View) DecodeInfo(encoded []byte) (info registry.ProducerInfo, ok bool) {
	info = v.info("", encoded)
	return info, v.err == nil
}

// AppendListed appends the nsqds that Topic returns, without decoding them. Equal bytes decode to equal values. The
// bytes are read-only, and valid only as long as the View.
func (v *View) AppendListed(listed [][]byte, topic string) [][]byte {
	if !registry.ValidName(topic) {
		return listed
	}
	// All four ranges are sorted by nsqd, so this is a merge join. It reuses the slices in n and h.
	producers := v.newSeeker(producersTable, nil)
	drains := v.newSeeker(peersTable, drainKey(""))
	repairs := v.newSeeker(peersTable, repairKey(topic, ""))
	var n nsqdRows
	var h registration
	for id, row := range v.rows(topicsTable, registrationKey(topic, "", "")) {
		if !h.decode(row) || !n.decode(producers.get(id)) {
			v.damaged(topicsTable, registrationKey(topic, "", registry.ProducerID(id)))
			break
		}
		n.drain = drain{}
		if row := drains.get(id); row != nil {
			n.drain = v.decodeDrain(registry.ProducerID(id), row)
		}
		ignored := ByRepair
		if repairs.get(id) != nil {
			n.id, ignored = registry.ProducerID(id), 0
		}
		if v.hiddenBy(topic, n, h, ignored) == 0 {
			listed = append(listed, n.info)
		}
	}
	return listed
}

// seeker reads rows with a common prefix in ascending order. It searches the tree only to skip rows.
type seeker struct {
	cursor     *bbolt.Cursor
	prefix     []byte
	key, value []byte // key is the current row's key without the prefix.
	valid      bool   // valid is false after the last row.
	target     []byte // target is a buffer for the key to search for.
}

func (v *View) newSeeker(t table, prefix []byte) *seeker {
	s := &seeker{prefix: prefix}
	if b := v.bucket(t); b != nil {
		s.cursor = b.Cursor()
		s.moveTo(s.cursor.Seek(prefix))
	}
	return s
}

func (s *seeker) moveTo(key, value []byte) {
	rest, found := bytes.CutPrefix(key, s.prefix)
	s.key, s.value, s.valid = rest, value, found && key != nil
}

// get returns the value of a row, or nil. The key excludes the prefix, and must be greater than in the previous call.
func (s *seeker) get(key []byte) []byte {
	if s.valid && bytes.Compare(s.key, key) < 0 {
		s.target = append(append(s.target[:0], s.prefix...), key...)
		s.moveTo(s.cursor.Seek(s.target))
	}
	if !s.valid || !bytes.Equal(s.key, key) {
		return nil
	}
	value := s.value
	s.moveTo(s.cursor.Next())
	return value
}
