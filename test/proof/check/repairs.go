package check

import (
	"cmp"
	"slices"
	"sort"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

// repairs tells when a channel repair may hide an nsqd from the lookups of a topic. Whether it must do so depends on
// which channels the nsqd should have, which the simulation checks.
type repairs struct {
	hidings   map[fact][]hiding // Each list is in the order of the log.
	terms     []uint64          // terms has the index of the first command of each term.
	bounds    bounds
	deadlines *deadlines
	done      int // done counts the repairs that have created channels.
}

// hiding lasts from the index at which a repair is requested until just before the index that ends it.
type hiding struct{ from, to uint64 }

// newRepairs must be called after Log.annotate.
func newRepairs(h *history.History, l *Log) *repairs {
	rs := &repairs{hidings: map[fact][]hiding{}, bounds: newBounds(h), deadlines: newDeadlines(h, l)}
	var term uint64
	for _, c := range l.Commands {
		if c.Term != term {
			term, rs.terms = c.Term, append(rs.terms, c.Index)
		}
		if c.Refused != nil || c.forOtherHost {
			continue
		}
		switch m := c.plain().(type) {
		case registry.Register:
			if c.mayHide {
				at := fact{registry.Name{Topic: m.Topic}, m.Producer}
				rs.hidings[at] = append(rs.hidings[at], hiding{c.Index, never})
			}
		case registry.AdvanceRepair:
			rs.advance(c.Index, m)
		}
	}
	return rs
}

// advance ends the latest hiding if the step is for that request and lists the nsqd. RepairUnneeded need not list it.
func (rs *repairs) advance(index uint64, m registry.AdvanceRepair) {
	if m.Step == registry.RepairDone {
		rs.done++
	}
	hidings := rs.hidings[fact{registry.Name{Topic: m.Topic}, m.Producer}]
	lists := m.Step == registry.RepairList || m.Step == registry.RepairDone || m.Step == registry.RepairFailed
	if !lists || len(hidings) == 0 {
		return
	}
	if latest := &hidings[len(hidings)-1]; latest.from <= m.Index {
		latest.to = min(latest.to, index)
	}
}

// mayHide reports whether a read may omit an nsqd from a topic. r is the state at the read's index.
func (rs *repairs) mayHide(read *history.Op, r *reference.Registry, topic string, p registry.ProducerID) bool {
	hidings := rs.hidings[fact{registry.Name{Topic: topic}, p}]
	begun := sort.Search(len(hidings), func(i int) bool { return hidings[i].from > read.Index })
	if begun == 0 {
		return false
	}
	latest := hidings[begun-1]
	return read.Index < latest.to && !rs.isOverdue(latest, read) && lacksAllChannels(r, topic, p)
}

// isOverdue reports whether one leader has had more than its 2 s to list the nsqd: since the request and the start of
// the term, the read's peer has been healthy for commitTimeout.
func (rs *repairs) isOverdue(h hiding, read *history.Op) bool {
	begun := sort.Search(len(rs.terms), func(i int) bool { return rs.terms[i] > read.Index })
	since := rs.bounds.doneBy(max(h.from, rs.terms[begun-1]))
	windows := rs.deadlines.windows[read.Peer]
	i := sort.Search(len(windows), func(i int) bool { return windows[i].start >= since })
	return i < len(windows) && windows[i].index <= read.Index
}

// lacksAllChannels reports whether a topic has durable channels, and the nsqd has registered none of them.
func lacksAllChannels(r *reference.Registry, topic string, p registry.ProducerID) bool {
	durable := slices.DeleteFunc(r.Lookup(topic).Channels, registry.IsEphemeral)
	isRegistered := func(channel string) bool { return r.Offers(p, registry.Name{Topic: topic, Channel: channel}) }
	return len(durable) > 0 && !slices.ContainsFunc(durable, isRegistered)
}

// reveal adds to a response the nsqds that a repair may hide and that it omits, and returns how many those are. The
// other checks, including porcupine, then need not know about repairs. A fallback response may hide nothing.
func (rs *repairs) reveal(read *history.Op, r *reference.Registry) (revealed int) {
	if len(rs.hidings) == 0 || read.Outcome != history.OK || isFallback(read) {
		return 0
	}
	complete := func(topic string, shown registry.Topic) registry.Topic {
		for _, info := range r.Lookup(topic).Producers {
			i, found := slices.BinarySearchFunc(shown.Producers, info, func(a, b registry.ProducerInfo) int {
				return cmp.Compare(a.ID(), b.ID())
			})
			if !found && rs.mayHide(read, r, topic, info.ID()) {
				shown.Producers = slices.Insert(shown.Producers, i, info)
				revealed++
			}
		}
		return shown
	}
	switch read.Kind {
	case history.Lookup, history.Follow:
		read.Shown = complete(read.Topic, read.Shown)
	case history.Backup:
		for topic, shown := range read.Saved.Shown {
			read.Saved.Shown[topic] = complete(topic, shown)
		}
	}
	return revealed
}
