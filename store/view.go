package store

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/lookupd/lookupd/registry"
)

// View answers questions about the state at one log index. It is valid within
// the call that gave it and used by one goroutine. Every question reads only
// rows that belong to its answer; all lists are sorted and never nil. What it
// returns stays valid afterwards.
type View struct {
	tx       *bbolt.Tx
	index    *topicIndex
	versions *versions
	tables   [lastTable + 1]*bbolt.Bucket // opened at first use
	cursors  [lastTable + 1]*bbolt.Cursor // These are idle; see takeCursor.
	tags     *tagCache                    // Only the View of a Change has one.
	meta     meta
	format   []byte // its row
	err      error  // the first row that could not be read

	// These are the latest result of number. A peer never loses its number, and all commands of an entry need the same.
	lastNode   registry.NodeID
	lastNumber uint32
}

// header is the content of the meta bucket as of a transaction. It never changes.
type header struct {
	transaction int
	meta        meta
	format      []byte
}

func (s *State) newView(tx *bbolt.Tx) (*View, error) {
	h := s.header.Load()
	if h == nil || h.transaction != tx.ID() {
		var err error
		if h, err = readHeader(tx); err != nil {
			return nil, err
		}
		if !tx.Writable() { // A write transaction has the ID of the state that it is about to commit.
			s.header.Store(h)
		}
	}
	return &View{tx: tx, index: &s.index, versions: &s.versions, meta: h.meta, format: h.format}, nil
}

func readHeader(tx *bbolt.Tx) (*header, error) {
	b := tx.Bucket([]byte(metaBucket))
	if b == nil {
		return nil, fmt.Errorf("%w: no meta", ErrStateDamaged)
	}
	m, ok := decodeMeta(b.Get([]byte(stateRow)))
	format := b.Get([]byte(formatRow))
	if !ok || len(format) < 4 {
		return nil, fmt.Errorf("%w: bad meta", ErrStateDamaged)
	}
	return &header{transaction: tx.ID(), meta: m, format: bytes.Clone(format)}, nil
}

// Applied returns index and term of the last entry applied, 0 and 0 if none was.
func (v *View) Applied() (index, term uint64) { return v.meta.Index, v.meta.Term }

// ConfigurationIndex returns the index of the last raft configuration applied.
func (v *View) ConfigurationIndex() uint64 { return v.meta.Configuration }

// Hash returns the state's hash, kept up to date by each change. Two peers
// whose hashes differ at one index do not have the same registry.
func (v *View) Hash() uint64 { return v.meta.Hash }

// checkSums compares the hash and the counts that the state keeps with its rows.
func (v *View) checkSums() error {
	var hash uint64
	var counts registry.Counts
	var h rowHasher
	v.each(func(t table, key, value []byte) {
		hash += h.row(t, key, value)
		switch _, rest := splitKey(key); {
		case t == producersTable:
			counts.Producers++
			sessions, _, _ := decodeSessions(value)
			counts.Sessions += len(sessions)
		case t != topicsTable:
		case len(rest) == 0:
			counts.Topics++
		case rest[0] == channelTag:
			counts.Channels++
		default:
			counts.Registrations++
		}
	})
	if hash != v.Hash() {
		return fmt.Errorf("%w: hash is %016x, its rows give %016x", ErrStateDamaged, v.Hash(), hash)
	}
	if counts != v.Counts() {
		return fmt.Errorf("%w: counts are %+v, there are %+v", ErrStateDamaged, v.Counts(), counts)
	}
	return nil
}

func (v *View) each(fn func(t table, key, value []byte)) {
	for t := table(1); t <= lastTable; t++ {
		for key, value := range v.rows(t, nil) {
			fn(t, key, value)
		}
	}
}

// FileSize returns the bytes of the state's file, which never shrinks.
func (v *View) FileSize() int64 { return v.tx.Size() }

// Counts returns the sizes of the registry, in constant time.
func (v *View) Counts() registry.Counts {
	return registry.Counts{
		Topics:        int(v.meta.Topics),
		Channels:      int(v.meta.Channels),
		Producers:     int(v.meta.Producers),
		Sessions:      int(v.meta.Sessions),
		Registrations: int(v.meta.Registrations),
	}
}

// Origin returns the last batch of node that was applied.
func (v *View) Origin(node registry.NodeID) (epoch, number uint64, results []registry.Result, index uint64, found bool) {
	value := v.get(peersTable, originKey(node))
	if value == nil {
		return 0, 0, nil, 0, false
	}
	o, ok := decodeOrigin(value)
	if !ok {
		v.damaged(peersTable, originKey(node))
		return 0, 0, nil, 0, false
	}
	return o.epoch, o.number, o.results, o.index, true
}

// bucket returns the table's bucket, nil if the file lacks it.
func (v *View) bucket(t table) *bbolt.Bucket {
	if v.tables[t] == nil {
		v.tables[t] = v.tx.Bucket([]byte(t.String()))
		if v.tables[t] == nil {
			v.damaged(t, nil)
		}
	}
	return v.tables[t]
}

// get returns the row's value, nil if there is none. It is valid until the transaction ends.
func (v *View) get(t table, key []byte) []byte {
	b := v.bucket(t)
	if b == nil || len(key) == 0 || v.tags.excludes(b, t, key) {
		return nil
	}
	c := v.takeCursor(t, b)
	found, value := c.Seek(key)
	v.cursors[t] = c
	if !bytes.Equal(found, key) {
		return nil
	}
	return value
}

// takeCursor returns a cursor of b, the bucket of t, that nothing else uses until the caller stores it in v.cursors.
// Reusing it matters because a new cursor allocates its stack, as does each call of Bucket.Get.
func (v *View) takeCursor(t table, b *bbolt.Bucket) *bbolt.Cursor {
	c := v.cursors[t]
	if c == nil {
		return b.Cursor()
	}
	v.cursors[t] = nil
	return c
}

// rows walks the rows whose keys begin with prefix and gives what follows it.
// The table must not be changed meanwhile.
func (v *View) rows(t table, prefix []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		b := v.bucket(t)
		if b == nil || v.tags.excludes(b, t, prefix) {
			return
		}
		c := v.takeCursor(t, b)
		for key, value := c.Seek(prefix); key != nil && bytes.HasPrefix(key, prefix); key, value = c.Next() {
			if !yield(key[len(prefix):], value) {
				break
			}
		}
		v.cursors[t] = c
	}
}

// appendKeys appends what follows prefix in each key that begins with it.
func appendKeys[T ~string](list []T, v *View, t table, prefix []byte) []T {
	for key := range v.rows(t, prefix) {
		list = append(list, T(key))
	}
	return list
}

// readRow decodes a row of the peers table, and reports whether it exists. The row is damaged if decode returns false.
func (v *View) readRow(key []byte, decode func(reader) bool) (found bool) {
	row := v.get(peersTable, key)
	if row != nil && !decode(reader{rest: row}) {
		v.damaged(peersTable, bytes.Clone(key)) // The copy keeps the caller's key off the heap.
	}
	return row != nil
}

func (v *View) damaged(t table, key []byte) {
	if v.err == nil {
		v.err = fmt.Errorf("%w: bad row %q in %s", ErrStateDamaged, key, t)
	}
}

// number returns the small number of a peer, 0 if it never opened a session.
func (v *View) number(node registry.NodeID) (n uint32) {
	if node == v.lastNode && v.lastNumber != 0 {
		return v.lastNumber
	}
	v.readRow(numberKey(node), func(r reader) bool {
		n = r.number()
		return !r.failed
	})
	v.lastNode, v.lastNumber = node, n
	return n
}

// node is the inverse of number.
func (v *View) node(number uint32) registry.NodeID {
	value := v.get(peersTable, nodeKey(number))
	if value == nil {
		v.damaged(peersTable, nodeKey(number))
	}
	return registry.NodeID(value)
}

// registration reads a registration; found is false if there is none.
func (v *View) registration(key []byte) (h registration, value []byte, found bool) {
	if value = v.get(topicsTable, key); value == nil {
		return registration{}, nil, false
	}
	return v.decodeRegistration(key, value), value, true
}

func (v *View) decodeRegistration(key, value []byte) registration {
	var h registration
	if !h.decode(value) {
		v.damaged(topicsTable, key)
	}
	return h
}

// sessions reads a producer's sessions; info is for info().
func (v *View) sessions(p registry.ProducerID) (sessions []session, info []byte, found bool) {
	value := v.get(producersTable, []byte(p))
	if value == nil {
		return nil, nil, false
	}
	sessions, info, ok := decodeSessions(value)
	if !ok {
		v.damaged(producersTable, []byte(p))
	}
	return sessions, info, true
}

func (v *View) info(p registry.ProducerID, row []byte) registry.ProducerInfo {
	info, ok := decodeInfo(row)
	if !ok {
		v.damaged(producersTable, []byte(p))
	}
	return info
}

// Check reads the whole state and returns all that contradicts, joined, each
// wrapping ErrStateDamaged:
//
//   - the running hash and the counts are right
//   - the index knows each producer's topics, and tombstones lists theirs
//   - a registration's topic, channel and producer exist, and each holder has a
//     session of the producer
//   - who holds a channel holds its topic; channels have no tombstones
//   - a producer has a session, and one at most per peer
//   - each peer's number leads back to it
//   - a name that is marked as unused exists and has no registration
//   - a topic with an absence exists and has no undrained nsqd
//   - the rows of channel repair meet the invariants in docs/dev/registry.md
//   - a legacy gap has its registration unless it is intended
//
// Only tests call it.
func (v *View) Check() error {
	errs := []error{v.checkSums()}
	report := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("%w: "+format, append([]any{ErrStateDamaged}, args...)...))
		}
	}
	for node := range v.rows(peersTable, []byte{numberTag}) {
		id := registry.NodeID(node)
		report(v.node(v.number(id)) == id, "number %d of peer %s is another's", v.number(id), id)
	}
	for p, row := range v.producers("") {
		report(v.info(p, row.info).ID() == p, "producer %q has the row of another", p)
		report(len(row.sessions) > 0, "producer %q has no session", p)
		for i, s := range row.sessions {
			report(i == 0 || row.sessions[i-1].peer < s.peer, "producer %q: sessions out of order", p)
			report(v.get(peersTable, nodeKey(s.peer)) != nil, "producer %q: session of unknown peer %d", p, s.peer)
		}
	}
	for key := range v.rows(peersTable, []byte{unusedTag}) {
		topic, channel := splitKey(key)
		report(v.Exists(string(topic), string(channel)) && !v.IsOffered(string(topic), string(channel)),
			"%q is marked as unused, but is deleted or registered", key)
	}
	for topic := range v.rows(peersTable, []byte{absenceTag}) {
		report(v.Exists(string(topic), "") && !v.hasUndrainedNSQD(string(topic)),
			"topic %q has an absence, but is deleted or has an nsqd", topic)
	}
	v.checkGaps(report)
	tombstones := 0
	for key, row := range v.rows(topicsTable, nil) {
		first, rest := splitKey(key)
		name := Name{Topic: string(first)}
		report(v.get(topicsTable, nameKey(name)) != nil, "%q: there is no such topic", key)
		if len(rest) == 0 || rest[0] == channelTag {
			continue
		}
		p := registry.ProducerID(rest[1:])
		if rest[0] == registrationTag {
			channel, producer := splitKey(rest[1:])
			name.Channel, p = string(channel), registry.ProducerID(producer)
		} else {
			report(rest[0] == producerTag, "strange key %q", key)
		}
		h, ofTopic := v.decodeRegistration(key, row), registration{}
		sessions, _, _ := v.sessions(p)
		for _, peer := range h.peers {
			report(slices.ContainsFunc(sessions, func(s session) bool { return s.peer == peer }), "%q: holder %d has no session", key, peer)
		}
		v.index.mu.Lock()
		report(v.index.topics[p][name.Topic], "%q is not in the index", key)
		v.index.mu.Unlock()
		if name.Channel != "" {
			report(v.get(topicsTable, nameKey(name)) != nil, "%q: there is no such channel", key)
			ofTopic, _, _ = v.registration(registrationKey(name.Topic, "", p))
			report(!slices.ContainsFunc(h.peers, func(peer uint32) bool { return !slices.Contains(ofTopic.peers, peer) }),
				"%q: a holder does not hold the topic", key)
			report(h.tombstonedAt == 0, "%q: tombstone of a channel", key)
		} else if h.tombstonedAt != 0 {
			tombstones++
			report(v.get(tombstonesTable, tombstoneKey(name.Topic, p)) != nil, "tombstones lacks %q", key)
		}
	}
	report(len(v.Tombstones()) == tombstones, "tombstones has %d rows for %d tombstones", len(v.Tombstones()), tombstones)
	return errors.Join(append(errs, v.err)...)
}

// checkGaps is the part of Check that concerns channel repair.
func (v *View) checkGaps(report func(ok bool, format string, args ...any)) {
	for key, row := range v.rows(peersTable, []byte{legacyGapTag}) {
		at, intended := parsePlacement(key), v.decodeLegacyGap(key, row).intended
		report(v.isRegistered(at, "") || intended && v.Exists(at.topic, ""), "gap %q is outdated", key)
	}
	for at := range v.gaps() {
		report(v.isRegistered(at, "") && v.firstMissing(at, v.bareSince(at)) != "", "gap %v is outdated", at)
	}
	for _, repair := range v.Repairs() {
		at := placement{repair.Topic, repair.NSQD.ID()}
		_, open := v.gap(at)
		open = open || v.get(peersTable, legacyGapKey(at.topic, at.nsqd)) != nil
		report(open || (repair.Pausing || repair.Filling) && !repair.Hidden, "the repair of %v is outdated", at)
		own, _ := v.repair(at.topic, at.nsqd)
		report(!v.isForeign(own) || !v.isRegistered(at, ""), "%v has the repair of another host", at)
	}
	for key := range v.rows(peersTable, []byte{awayTag}) {
		report(v.Exists(parsePlacement(key).topic, ""), "the away row %q has no topic", key)
	}
	for key := range v.rows(peersTable, []byte{bareTag}) {
		at := parsePlacement(key)
		repair, _ := v.repair(at.topic, at.nsqd)
		report(v.isRegistered(at, "") && !v.offersDurableChannel(at) || repair.Pausing || repair.Filling,
			"%v is not bare", at)
	}
	for _, tag := range []byte{channelRowTag, optOutTag} {
		for key := range v.rows(peersTable, []byte{tag}) {
			topic, rest := splitKey(key)
			channel, _ := splitKey(rest)
			report(v.Exists(string(topic), string(channel)), "row %c %q has no channel", tag, key)
		}
	}
	for _, o := range v.UnconfirmedOptOuts() {
		_, _, connected := v.sessions(o.Producer)
		report(connected && o.UnregisteredAt != 0, "the opt-out %+v is outdated", o)
	}
}
