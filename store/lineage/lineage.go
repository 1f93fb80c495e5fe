// Package lineage names the history that a Raft log holds, and has the rule that keeps a cluster to one history: a peer
// follows, or votes for, only a peer whose log has every entry that it knows to be committed.
//
// A term and an index identify an entry only while no peer forgets anything. Peers that return from disk snapshots use
// both again. So each term also has an ID: the time at which its leader appended the term's first entry. Raft has
// replicated that time in every release. It is only compared for equality, so clocks need not agree.
//
// A lineage may have unknown parts, which are no evidence of a difference. The package does no I/O.
package lineage

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

const (
	// maxTerms bounds a lineage. Earlier terms become unknown.
	maxTerms = 1024
	// endless is the last index of a log whose end is not known.
	endless = math.MaxUint64
)

// Term is a run of entries that one leader has appended.
type Term struct {
	Number uint64 // Number is 0 for a run of unknown entries.
	First  uint64 // First is the lowest index that is known to belong to the run.
	ID     uint64 // ID is 0 if it is unknown.
}

// Lineage describes a log, including the part that snapshots have replaced. Its methods never change it.
type Lineage struct {
	Terms     []Term // Terms is sorted by First. The entries before the first run are unknown.
	Last      uint64 // Last is the index of the last entry.
	Committed uint64 // Committed is the highest index that the peer has seen committed. It is at most Last.
}

// begun returns how many runs begin at index or before it.
func (l Lineage) begun(index uint64) int {
	n, found := slices.BinarySearchFunc(l.Terms, index, func(t Term, i uint64) int { return cmp.Compare(t.First, i) })
	if found {
		return n + 1
	}
	return n
}

// At returns the run that has the entry at index. Its Number is 0 if the entry is unknown or does not exist.
func (l Lineage) At(index uint64) Term {
	if n := l.begun(index); n > 0 && index <= l.Last {
		return l.Terms[n-1]
	}
	return Term{}
}

// Add extends l with a run that ends at last. It ignores the entries that l has already.
func (l Lineage) Add(t Term, last uint64) Lineage {
	if last <= l.Last {
		return l
	}
	if l.At(l.Last).Number != t.Number {
		l.Terms, t.First = slices.Clip(l.Terms), max(t.First, l.Last+1)
		if t.First > l.Last+1 {
			l.Terms = append(l.Terms, Term{First: l.Last + 1})
		}
		l.Terms = append(l.Terms, t)
		l.Terms = l.Terms[max(0, len(l.Terms)-maxTerms):]
	}
	l.Last = last
	return l
}

// Extend adds the entries that other has after the end of l.
func (l Lineage) Extend(other Lineage) Lineage {
	for i, t := range other.Terms {
		last := other.Last
		if i+1 < len(other.Terms) {
			last = other.Terms[i+1].First - 1
		}
		l = l.Add(t, last)
	}
	return l
}

// Open returns the lineage of a log that begins like l, and may have any entries after that.
func (l Lineage) Open() Lineage { return l.Add(Term{}, endless) }

// Until drops the entries after index.
func (l Lineage) Until(index uint64) Lineage {
	return Lineage{Terms: l.Terms[:l.begun(index)], Last: min(l.Last, index), Committed: min(l.Committed, index)}
}

// Since makes the runs before that of index unknown.
func (l Lineage) Since(index uint64) Lineage {
	l.Terms = l.Terms[max(0, l.begun(index)-1):]
	return l
}

// Append appends the encoding of l to b: Last, Committed and the fields of each run, as varints.
func (l Lineage) Append(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, l.Last), l.Committed)
	for _, t := range l.Terms {
		b = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(b, t.Number), t.First), t.ID)
	}
	return b
}

// Parse is the inverse of Append. It returns false unless b is the encoding of a valid lineage.
func Parse(b []byte) (l Lineage, ok bool) {
	ok = true
	next := func() uint64 {
		value, n := binary.Uvarint(b)
		b, ok = b[max(n, 0):], ok && n > 0
		return value
	}
	l.Last = next()
	l.Committed = next()
	for previous := uint64(0); ok && len(b) > 0; {
		t := Term{Number: next(), First: next(), ID: next()}
		ok = ok && previous < t.First && t.First <= l.Last && len(l.Terms) < maxTerms
		l.Terms = append(l.Terms, t)
		previous = t.First
	}
	if !ok || l.Committed > l.Last {
		return Lineage{}, false
	}
	return l, true
}
