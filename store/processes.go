package store

import (
	"encoding/binary"

	"github.com/lookupd/lookupd/registry"
)

// processRow identifies the nsqd process whose names a peer holds. It outlives a session that is replaced, as the names
// do.
type processRow struct {
	startTime int64
	httpPort  int
	hostname  string
}

func (p processRow) encode() []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(p.startTime)), uint64(p.httpPort))
	return append(b, p.hostname...)
}

func (v *View) process(p registry.ProducerID, peer uint32) (row processRow, found bool) {
	found = v.readRow(processKey(p, peer), func(r reader) bool {
		row = processRow{startTime: int64(r.uvarint()), httpPort: int(r.number()), hostname: string(r.rest)}
		return !r.failed
	})
	return row, found
}

// precedes reports whether p is an earlier process of the same nsqd. With another hostname or HTTP port, it may be a
// second nsqd that announces the same address.
func (p processRow) precedes(next processRow) bool {
	return p.hostname == next.hostname && p.httpPort == next.httpPort && p.startTime < next.startTime
}

// OpenProcessSession is OpenSession for an nsqd process that started at start, which is 0 if that is unknown. It
// first closes the sessions of the nsqd's earlier processes on all peers. Otherwise lookups would return the new
// process for their topics, and consumers would create those topics on it.
func (c *Change) OpenProcessSession(id registry.SessionID, info registry.ProducerInfo, start int64) registry.Result {
	if start <= 0 || !c.hasFormat(SessionFormat) {
		return c.OpenSession(id, info)
	}
	p, process := info.ID(), processRow{startTime: start, httpPort: info.HTTPPort, hostname: info.Hostname}
	_, sessions, _ := c.Producer(p)
	for _, s := range sessions {
		if s.ID.Node == id.Node && s.ID.Newer(id) {
			return registry.ResultSessionNotOpen
		}
	}
	for _, s := range sessions {
		if earlier, found := c.process(p, c.number(s.ID.Node)); found && earlier.precedes(process) {
			c.CloseSession(s.ID, p)
		}
	}
	result := c.OpenSession(id, info)
	c.replace(peersTable, processKey(p, c.number(id.Node)), process.encode())
	return result
}
