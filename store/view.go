package store

import (
	"bytes"
	"fmt"
	"iter"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/lookupd/lookupd/registry"
)

// View answers questions about the state at one log index. It is valid within
// the call that gave it and used by one goroutine. Every question reads only
// rows that belong to its answer; all lists are sorted and never nil. What it
// returns stays valid afterwards.
type View struct {
	tx       *bbolt.Tx
	indexes  *indexes
	versions *versions
	tables   [lastTable + 1]*bbolt.Bucket // opened at first use
	cursors  [lastTable + 1]*bbolt.Cursor // These are idle; see takeCursor.
	tags     *tagCache                    // Only the View of a Change has one.
	steps    *atomic.Uint64               // Only the View of a Change has this counter: see State.Steps.
	meta     meta
	format   []byte // its row
	err      error  // the first row that could not be read
	// withdrawals has the topics for which updateWithdrawals has work.
	withdrawals map[string]bool

	// These are the latest result of number. A peer never loses its number, and all commands of an entry need the same.
	lastNode   registry.NodeID
	lastNumber uint32

	lastSummary summaryCache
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
	if counts != v.storedCounts() {
		return fmt.Errorf("%w: counts are %+v, there are %+v", ErrStateDamaged, v.storedCounts(), counts)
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

// Counts returns the sizes of the registry, in constant time. It omits withdrawn topics and their channels.
func (v *View) Counts() registry.Counts {
	counts := v.storedCounts()
	counts.Topics -= v.indexes.entries[withdrawnTopics].Len()
	counts.Channels -= v.indexes.withdrawnChannels
	return counts
}

func (v *View) storedCounts() registry.Counts {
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
	v.step()
	c := v.cursors[t]
	if c == nil {
		return b.Cursor()
	}
	v.cursors[t] = nil
	return c
}

func (v *View) step() {
	if v.steps != nil {
		v.steps.Add(1)
	}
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
			v.step()
			if !yield(key[len(prefix):], value) {
				break
			}
		}
		v.cursors[t] = c
	}
}

// keys is rows without the values.
func (v *View) keys(t table, prefix []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for key := range v.rows(t, prefix) {
			if !yield(string(key)) {
				return
			}
		}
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
