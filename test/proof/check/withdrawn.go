package check

import (
	"slices"

	"github.com/lookupd/lookupd/test/model/reference"
	"github.com/lookupd/lookupd/test/proof/history"
)

// revealWithdrawn checks that a response omits the withdrawn topics, and then adds them, so that the other judges need
// not know that state. A peer of 0.6.0 lists such topics, and a fallback response may list those that an nsqd has.
func (v *Verdict) revealWithdrawn(read *history.Op, r *reference.Registry, oldPeers []string) {
	if isFallback(read) {
		return
	}
	mayShow := slices.Contains(oldPeers, read.Peer) && read.Kind != history.Backup
	for _, topic := range r.Topics() {
		if r.IsWithdrawn(topic) && !reveal(read, r, topic) && !mayShow {
			v.violation("%s: it shows the withdrawn topic %s", describe(read), topic)
		}
	}
}

// reveal adds a topic to a response that would show it. It returns false if the response has it already.
func reveal(read *history.Op, r *reference.Registry, topic string) (wasOmitted bool) {
	switch {
	case read.Kind == history.Topics, read.Kind == history.Backup:
		i, found := slices.BinarySearch(read.Topics, topic)
		if found {
			return false
		}
		read.Topics = slices.Insert(read.Topics, i, topic)
		if read.Kind == history.Backup {
			read.Saved.Shown[topic] = r.Lookup(topic)
		}
	case read.Topic != topic:
	case read.Kind == history.Lookup && read.Outcome == history.OK,
		read.Kind == history.Follow && len(read.Shown.Channels)+len(read.Shown.Producers) > 0:
		return false
	case read.Kind == history.Lookup, read.Kind == history.Follow:
		read.Outcome, read.Shown = history.OK, r.Lookup(topic)
	}
	return true
}
