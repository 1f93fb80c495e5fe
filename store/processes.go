package store

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// processRow identifies the nsqd process whose names a peer holds. It outlives a session that is replaced, as the names
// do.
type processRow struct {
	startTime int64
	httpPort  int
	hostname  string
	source    string // source is the address that the process has connected from. It is empty before IdentityFormat.
}

func (p processRow) encode() []byte {
	b := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(p.startTime)), uint64(p.httpPort))
	if p.source == "" {
		return append(b, p.hostname...)
	}
	return append(b, p.hostname+"\x00"+p.source...)
}

func (v *View) process(p registry.ProducerID, peer uint32) (row processRow, found bool) {
	found = v.readRow(processKey(p, peer), func(r reader) bool {
		row = processRow{startTime: int64(r.uvarint()), httpPort: int(r.number())}
		hostname, source := splitKey(r.rest)
		row.hostname, row.source = string(hostname), string(source)
		return !r.failed
	})
	return row, found
}

// Process is a run of an nsqd.
type Process struct {
	NSQD      registry.ProducerInfo
	StartTime int64 // StartTime is in Unix seconds, by the nsqd's clock.
}

// Processes returns the processes that peers have verified for the sessions of p, the earliest first.
func (v *View) Processes(p registry.ProducerID) (all []Process) {
	sessions, info, _ := v.sessions(p)
	for _, s := range sessions {
		if row, found := v.process(p, s.peer); found {
			nsqd := v.info(p, info)
			nsqd.Hostname, nsqd.HTTPPort = row.hostname, row.httpPort
			nsqd.RemoteAddress = cmp.Or(row.source, nsqd.RemoteAddress)
			all = append(all, Process{NSQD: nsqd, StartTime: row.startTime})
		}
	}
	slices.SortStableFunc(all, func(a, b Process) int { return cmp.Compare(a.StartTime, b.StartTime) })
	return all
}

// precedes reports whether p is an earlier process of the same nsqd. With another HTTP port, it is a second nsqd that
// announces the same address. With another hostname it may be one too, unless anyHost is set.
func (p processRow) precedes(next processRow, anyHost bool) bool {
	return (anyHost || p.hostname == next.hostname) && p.httpPort == next.httpPort && p.startTime < next.startTime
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
	anyHost := false
	if c.hasFormat(IdentityFormat) {
		// A peer sends a start time only if no other process responds. It has checked that for its first session with
		// this process, but a host that it could not reach may have returned since.
		own, _ := c.process(p, c.number(id.Node))
		anyHost, process.source = own.startTime != start, info.RemoteAddress
	}
	for _, s := range sessions {
		if earlier, found := c.process(p, c.number(s.ID.Node)); found && earlier.precedes(process, anyHost) {
			c.CloseSession(s.ID, p)
		}
	}
	result := c.OpenSession(id, info)
	c.replace(peersTable, processKey(p, c.number(id.Node)), process.encode())
	return result
}
