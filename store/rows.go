package store

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/lookupd/lookupd/registry"
)

// The rows are coded by hand: the state is hashed and compared between peers of
// different versions, so the same content must give the same bytes for ever,
// which protobuf does not promise. v is a uvarint, text is v length and bytes.
//
//	flags         one byte, 0
//	name          flags, v last change (from format 6 on), v creation, v last relisting (both from format 7 on)
//	number        v number
//	registration  v set-at, v peer, v peer, ...             (peers rising, at least one)
//	producer      v count, count x session, 6 x text, 2 x v (info, see encodeProducer)
//	session       v peer, v epoch, v seq, one byte: 1 if suspended
//	drain         v set-at, one byte 1 if it is finished
//	past          v first, v last, v began, v ended, v count, 6 x text
//	departure     v index, v time, producer
//	absence       v index, v time, one byte: cause, one byte: 1 if acknowledged, v peer, v epoch, v seq, producer
//	unused        v index, v time, one byte: 1 if an nsqd had the name, 2 if it withdrew it
//	channel       one byte: 1 if required, v index, text: the nsqd that retired it
//	bare          v index
//	opt-out       v index, text: hostname
//	gap           v index, v time, text: failure
//	legacy gap    v time, one byte: 1 if intended, failure
//	repair        v index, v time, one byte: 1 if hidden, one byte: flags, producer without sessions
//	process       v start time, v HTTP port, hostname
//	deletion      v index
//	address       v TCP port, v HTTP port, text
//	origin        v epoch, v number, v index, one byte per result
//	meta          9 x 8 bytes, see meta

// noFlags begins the row of a topic or channel: they have no properties yet. See Change.nameRow.
const noFlags = "\x00"

// registration is a registration: who holds it, and the log index at which its
// tombstone was set, 0 without one and always 0 for a channel.
type registration struct {
	tombstonedAt uint64
	peers        []uint32 // rising
}

func (h registration) encode() []byte {
	b := make([]byte, 0, binary.MaxVarintLen64+2*len(h.peers))
	b = binary.AppendUvarint(b, h.tombstonedAt)
	for _, p := range h.peers {
		b = binary.AppendUvarint(b, uint64(p))
	}
	return b
}

// decode replaces h with the content of a row, and reports whether that is valid. It reuses h.peers.
func (h *registration) decode(value []byte) bool {
	r := reader{rest: value}
	// The capacity leaves room for the peer that is most likely added next.
	h.tombstonedAt, h.peers = r.uvarint(), slices.Grow(h.peers[:0], 4)
	for len(r.rest) > 0 && !r.failed {
		h.peers = append(h.peers, r.number())
	}
	return !r.failed && len(h.peers) > 0 && slices.IsSorted(h.peers)
}

// session is a registry.SessionState with the peer's number.
type session struct {
	peer       uint32
	epoch, seq uint64
	suspended  bool
}

func (s session) id(node registry.NodeID) registry.SessionID {
	return registry.SessionID{Node: node, Epoch: s.epoch, Seq: s.seq}
}

// activeIn reports whether one of the holders has a session that is not suspended.
func (h registration) activeIn(sessions []session) bool {
	return slices.ContainsFunc(sessions, func(s session) bool {
		return !s.suspended && slices.Contains(h.peers, s.peer)
	})
}

func encodeProducer(sessions []session, info registry.ProducerInfo) []byte {
	b := binary.AppendUvarint(make([]byte, 0, 128), uint64(len(sessions)))
	for _, s := range sessions {
		b = binary.AppendUvarint(b, uint64(s.peer))
		b = binary.AppendUvarint(b, s.epoch)
		b = binary.AppendUvarint(b, s.seq)
		b = appendBool(b, s.suspended)
	}
	for _, text := range []string{
		info.RemoteAddress, info.Hostname, info.BroadcastAddress,
		info.Version, info.TopologyZone, info.TopologyRegion,
	} {
		b = appendText(b, text)
	}
	b = binary.AppendUvarint(b, uint64(info.TCPPort))
	return binary.AppendUvarint(b, uint64(info.HTTPPort))
}

func appendBool(b []byte, value bool) []byte {
	if value {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendText(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// decodeSessions reads a producer's sessions and returns the rest of the row for decodeInfo.
func decodeSessions(value []byte) (sessions []session, info []byte, ok bool) {
	var row producerRow
	ok = row.decode(value)
	return row.sessions, row.info, ok
}

// decode replaces r with the content of a row, and reports whether that is valid. It reuses r.sessions.
func (r *producerRow) decode(value []byte) bool {
	in := reader{rest: value}
	count := in.uvarint()
	if count > uint64(len(value)) { // a session takes more than a byte
		return false
	}
	r.sessions = slices.Grow(r.sessions[:0], int(count)+1)
	for range count {
		r.sessions = append(r.sessions, session{
			peer: in.number(), epoch: in.uvarint(), seq: in.uvarint(), suspended: in.byte() != 0,
		})
	}
	r.info = in.rest
	return !in.failed
}

func decodeInfo(value []byte) (registry.ProducerInfo, bool) {
	r := reader{rest: value}
	info := registry.ProducerInfo{
		RemoteAddress: r.text(), Hostname: r.text(), BroadcastAddress: r.text(),
		Version: r.text(), TopologyZone: r.text(), TopologyRegion: r.text(),
		TCPPort: int(r.number()), HTTPPort: int(r.number()),
	}
	return info, !r.failed && len(r.rest) == 0
}

// origin is the last batch of a peer.
type origin struct {
	epoch, number, index uint64
	results              []registry.Result
}

func (o origin) encode() []byte {
	b := make([]byte, 0, 3*binary.MaxVarintLen64+len(o.results))
	b = binary.AppendUvarint(b, o.epoch)
	b = binary.AppendUvarint(b, o.number)
	b = binary.AppendUvarint(b, o.index)
	for _, r := range o.results {
		b = append(b, byte(r))
	}
	return b
}

func decodeOrigin(value []byte) (origin, bool) {
	r := reader{rest: value}
	o := origin{epoch: r.uvarint(), number: r.uvarint(), index: r.uvarint()}
	o.results = make([]registry.Result, len(r.rest))
	for i, b := range r.rest {
		o.results[i] = registry.Result(b)
	}
	return o, !r.failed
}

// reader takes values off a row; after a failure it gives zeros.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.failed, r.rest = true, nil
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *reader) number() uint32 {
	v := r.uvarint()
	if v > 1<<32-1 {
		r.failed = true
	}
	return uint32(v)
}

func (r *reader) byte() byte {
	if len(r.rest) == 0 {
		r.failed = true
		return 0
	}
	b := r.rest[0]
	r.rest = r.rest[1:]
	return b
}

func (r *reader) text() string {
	n := r.uvarint()
	if n > uint64(len(r.rest)) {
		r.failed, r.rest = true, nil
		return ""
	}
	text := string(r.rest[:n])
	r.rest = r.rest[n:]
	return text
}

// rowHasher hashes rows. The state's hash is the sum of its rows' hashes modulo
// 2^64: a change adjusts it by the rows that it touches, and the order of
// changes does not matter. It finds bugs and rotten memory, not forgers.
type rowHasher struct{ buffer []byte }

// row hashes the table's number, the key's length (uvarint), the key and the value.
func (h *rowHasher) row(t table, key, value []byte) uint64 {
	h.buffer = append(h.buffer[:0], byte(t))
	h.buffer = binary.AppendUvarint(h.buffer, uint64(len(key)))
	h.buffer = append(h.buffer, key...)
	h.buffer = append(h.buffer, value...)
	return xxhash.Sum64(h.buffer)
}

// The bucket meta is not hashed. Its rows:
//
//	format   cluster format, 4 bytes, big endian, and the release that raised it
//	state    meta
const (
	metaBucket = "meta"
	formatRow  = "format"
	stateRow   = "state"
)

// meta is what the state knows of itself, each 8 bytes, big endian, in this order.
type meta struct {
	Index, Term   uint64 // of the last entry applied
	Configuration uint64 // index of the last raft configuration applied
	Hash          uint64 // sum of the row hashes
	Topics        uint64
	Channels      uint64
	Producers     uint64
	Sessions      uint64
	Registrations uint64
}

func (m *meta) fields() [9]*uint64 {
	return [...]*uint64{
		&m.Index, &m.Term, &m.Configuration, &m.Hash,
		&m.Topics, &m.Channels, &m.Producers, &m.Sessions, &m.Registrations,
	}
}

func (m meta) encode() []byte {
	b := make([]byte, 0, 8*len(m.fields()))
	for _, field := range m.fields() {
		b = binary.BigEndian.AppendUint64(b, *field)
	}
	return b
}

func decodeMeta(value []byte) (m meta, ok bool) {
	if len(value) != 8*len(m.fields()) {
		return m, false
	}
	for i, field := range m.fields() {
		*field = binary.BigEndian.Uint64(value[8*i:])
	}
	return m, true
}
