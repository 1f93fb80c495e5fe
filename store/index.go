package store

import (
	"cmp"
	"iter"
	"unique"

	"github.com/google/btree"

	"github.com/lookupd/lookupd/registry"
)

// The rows lie by topic, so that a lookup reads one range. The indexes find rows in other orders, so that the work for
// one nsqd does not grow with the names of the others. They are derived from the rows (derive.go), and are neither
// stored nor hashed. A transaction changes a copy of them, so every View has the indexes of exactly its rows.

// indexKind names an index. Each comment gives the parts of an entry, and the row that it stands for.
type indexKind int

const (
	awayByHost      indexKind = iota // topic, hostKey, nsqd: an away row that is resumable
	nsqdsByName                      // namesakeKey, nsqd: a producer
	nsqdsByAddress                   // announced HTTP address, nsqd: a producer that is not silent
	nsqdsBySource                    // HTTP address at the source, nsqd: a producer that is not silent
	nsqdsByPeer                      // peer's number, epoch, nsqd: a session in a producer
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
	nsqds     *btree.BTreeG[nsqdTopics]
	// copiedTopics has the trees in nsqds that belong to this transaction, and that it may therefore change.
	copiedTopics map[registry.ProducerID]*btree.BTreeG[string]
	// withdrawnChannels counts the channels of all withdrawn topics.
	withdrawnChannels int
}

func newIndexes() *indexes {
	x := &indexes{
		summaries:    btree.NewG(treeDegree, func(a, b topicSummary) bool { return a.topic < b.topic }),
		nsqds:        btree.NewG(treeDegree, func(a, b nsqdTopics) bool { return a.nsqd < b.nsqd }),
		copiedTopics: map[registry.ProducerID]*btree.BTreeG[string]{},
	}
	for kind := range x.entries {
		x.entries[kind] = btree.NewG(treeDegree, entry.less)
	}
	return x
}

// clone takes constant time, because the trees share their nodes until one is written.
func (x *indexes) clone() *indexes {
	next := *x
	next.summaries, next.nsqds = x.summaries.Clone(), x.nsqds.Clone()
	next.copiedTopics = map[registry.ProducerID]*btree.BTreeG[string]{}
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

// nsqdTopics has the topics that an nsqd has registered. These far outnumber the entries of all other indexes, and a
// tree for each nsqd takes a third of the memory that entries would.
type nsqdTopics struct {
	nsqd   registry.ProducerID
	topics *btree.BTreeG[string]
}

func (x *indexes) updateTopicsOf(op indexOp, p registry.ProducerID, topic string) {
	topics := x.copiedTopics[p]
	if topics == nil {
		if n, found := x.nsqds.Get(nsqdTopics{nsqd: p}); found {
			topics = n.topics.Clone()
		} else {
			topics = btree.NewWithFreeListG(treeDegree, cmp.Less[string], noFreeList)
		}
		x.nsqds.ReplaceOrInsert(nsqdTopics{p, topics})
		x.copiedTopics[p] = topics
	}
	if op == addEntries {
		topics.ReplaceOrInsert(topic)
	} else if topics.Delete(topic); topics.Len() == 0 {
		x.nsqds.Delete(nsqdTopics{nsqd: p})
		delete(x.copiedTopics, p)
	}
}

// noFreeList saves each of many small trees the list of its own that it would have by default.
var noFreeList = btree.NewFreeListG[string](0)

// topicsOf yields the topics of an nsqd in order. They must not be changed meanwhile.
func (x *indexes) topicsOf(p registry.ProducerID) iter.Seq[string] {
	return func(yield func(string) bool) {
		if n, found := x.nsqds.Get(nsqdTopics{nsqd: p}); found {
			n.topics.Ascend(yield)
		}
	}
}
