package store

import "github.com/lookupd/lookupd/registry"

// IndexedTopics returns the topics that a command or query about an nsqd reads.
func (v *View) IndexedTopics(p registry.ProducerID) []string { return v.topicsOf(p) }

// Rows calls fn for every row that Hash covers, by table and key. fn must not keep the bytes.
func (v *View) Rows(fn func(table string, key, value []byte)) {
	v.each(func(t table, key, value []byte) { fn(t.String(), key, value) })
}

// LegacyGaps is like ChannelGaps, but reads the rows of formats 5 and 6.
func (v *View) LegacyGaps() (gaps []registry.ChannelGap) {
	for key, row := range v.rows(peersTable, []byte{legacyGapTag}) {
		at, g := parsePlacement(key), v.decodeLegacyGap(key, row)
		repair, repairing := v.repair(at.topic, at.nsqd)
		if !g.intended && v.hasDurableChannel(at.topic) && !repair.Hidden {
			gaps = append(gaps,
				registry.ChannelGap{Topic: at.topic, NSQD: at.nsqd, At: g.at, Failure: g.failure, Repairing: repairing})
		}
	}
	return gaps
}
