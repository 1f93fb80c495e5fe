package store

import (
	"iter"
	"unique"

	"github.com/google/btree"
)

// The rows lie by topic, so that a lookup reads one range. The indexes find rows in other orders, so that the work for
// one nsqd does not grow with the names of the others. They are derived from the rows (derive.go), and are neither
// stored nor hashed. A transaction changes a copy of them, so every View has the indexes of exactly its rows.

// indexKind names an index. Each comment gives the parts of an entry, and the row that it stands for.
type indexKind int

const (
	topicsByNSQD    indexKind = iota // nsqd, topic: the registration of a topic
	awayByHost                       // topic, hostKey, nsqd: an away row that is resumable
	nsqdsByName                      // namesakeKey, nsqd: a producer
	nsqdsByAddress                   // announced HTTP address, nsqd: a producer that is not silent
	nsqdsBySource                    // HTTP address at the source, nsqd: a producer that is not silent
	withdrawnTopics                  // "", topic: a topic that is withdrawn

	// The remaining indexes have only the rows of crowded topics.
	channelsByNSQD // topic, nsqd, channel: the registration of a channel
	optOutsByNSQD  // topic, nsqd, channel: an opt-out
	channelsByAge  // topic, channelAge, channel: a durable channel that is not retired
	bareByAge      // topic, log index, nsqd: a bare row

	indexKinds
)

// entry is an element of an index. Its parts are interned, because most of them occur in many entries.
type entry [3]unique.Handle[string]

func newEntry(first, second, third string) entry {
	return entry{unique.Make(first), unique.Make(second), unique.Make(third)}
}

func (e entry) less(other entry) bool {
	for i := range e {
		if e[i] != other[i] {
			return e[i].Value() < other[i].Value()
		}
	}
	return false
}

// topicSummary has what a command or query would otherwise have to read many rows of a topic for.
type topicSummary struct {
	topic string
	topicCounts
}

// topicCounts is not stored if it is zero.
type topicCounts struct {
	channels  int32
	undrained int32 // undrained counts the nsqds that have the topic, and whose drain has not finished.
	crowded   bool  // See maxScannedChannels.
	withdrawn bool  // See View.isWithdrawn.
}

// indexOp says whether the entries of a row are added or removed. It is also what each count of the row changes by.
type indexOp int32

const (
	removeEntries indexOp = -1
	addEntries    indexOp = 1
)

// treeDegree keeps the nodes small, because a transaction copies each one that it changes.
const treeDegree = 16

// indexes are those of one transaction. They do not change once it is committed.
type indexes struct {
	entries   [indexKinds]*btree.BTreeG[entry]
	summaries *btree.BTreeG[topicSummary]
	// withdrawnChannels counts the channels of all withdrawn topics.
	withdrawnChannels int
}

func newIndexes() *indexes {
	x := &indexes{summaries: btree.NewG(treeDegree, func(a, b topicSummary) bool { return a.topic < b.topic })}
	for kind := range x.entries {
		x.entries[kind] = btree.NewG(treeDegree, entry.less)
	}
	return x
}

// clone takes constant time, because the trees share their nodes until one is written.
func (x *indexes) clone() *indexes {
	next := *x
	next.summaries = x.summaries.Clone()
	for kind, tree := range x.entries {
		next.entries[kind] = tree.Clone()
	}
	return &next
}

func (x *indexes) update(op indexOp, kind indexKind, first, second, third string) {
	if e := newEntry(first, second, third); op == addEntries {
		x.entries[kind].ReplaceOrInsert(e)
	} else {
		x.entries[kind].Delete(e)
	}
}

// from yields the second and third parts of the entries with a first part, starting at a second one. The index must not
// be changed meanwhile.
func (x *indexes) from(kind indexKind, first, second string) iter.Seq2[string, string] {
	return func(yield func(second, third string) bool) {
		if x.entries[kind].Len() == 0 {
			return
		}
		start := newEntry(first, second, "")
		x.entries[kind].AscendGreaterOrEqual(start, func(e entry) bool {
			return e[0] == start[0] && yield(e[1].Value(), e[2].Value())
		})
	}
}

// under yields the third parts of the entries with a first and a second part.
func (x *indexes) under(kind indexKind, first, second string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for found, third := range x.from(kind, first, second) {
			if found != second || !yield(third) {
				return
			}
		}
	}
}

func (v *View) summary(topic string) topicCounts {
	if topic != v.lastSummary.topic {
		s, _ := v.indexes.summaries.Get(topicSummary{topic: topic})
		v.lastSummary = topicSummary{topic, s.topicCounts}
	}
	return v.lastSummary.topicCounts
}

func (v *View) setSummary(topic string, counts topicCounts) {
	x := v.indexes
	v.lastSummary = topicSummary{topic, counts}
	var old topicSummary
	if counts == (topicCounts{}) {
		old, _ = x.summaries.Delete(v.lastSummary)
	} else {
		old, _ = x.summaries.ReplaceOrInsert(v.lastSummary)
	}
	if old.withdrawn {
		x.withdrawnChannels -= int(old.channels)
	}
	if counts.withdrawn {
		x.withdrawnChannels += int(counts.channels)
	}
}
