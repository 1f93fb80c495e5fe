package model_test

import (
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
)

// This file says which channels lookupd must not create on an nsqd. Nobody would consume them there.

// noticeTime is how long a healthy cluster may take to learn of a change on an nsqd.
const noticeTime = time.Second

// removal is the deletion of a durable channel on an nsqd. Deleting a topic is none.
type removal struct {
	process *process
	at      time.Duration
	index   uint64 // The last index of the log at that moment.
	// These say where it is in force. It is everywhere if no other nsqd had the channel.
	here, everywhere bool
	confirmed        bool // No fault has kept lookupd from telling it from a shutdown.
}

// placed says since when the registry has had a topic on an nsqd.
type placed struct {
	at         time.Duration
	index      uint64
	hasChannel bool // The registry has a durable channel there.
}

func placementOf(n *nsqd, topic string) reference.Placement {
	return reference.Placement{Topic: topic, Producer: n.id()}
}

func (o *oracle) trackPlacements() {
	maps.DeleteFunc(o.placements, func(at reference.Placement, _ placed) bool {
		return !o.reference.Offers(at.Producer, registry.Name{Topic: at.Topic})
	})
	for name, holders := range o.reference.Names {
		for h := range holders {
			at := reference.Placement{Topic: name.Topic, Producer: h.Producer}
			if _, found := o.placements[at]; !found {
				o.placements[at] = placed{at: o.w.now(), index: o.w.index()}
			}
		}
	}
	for at, p := range o.placements {
		// During a repair, a topic whose last channel goes with a peer's session looks like a new one.
		has := o.offersDurableChannel(at)
		if _, isRepairing := o.reference.Repairs[at]; isRepairing && p.hasChannel && !has {
			p.index = o.w.index()
		}
		p.hasChannel = has
		o.placements[at] = p
	}
}

// channelDeleted is called when a durable channel was deleted on an nsqd.
func (o *oracle) channelDeleted(p *process, name registry.Name) {
	w, h := o.w, o.history(name)
	r := &removal{process: p, at: w.now(), index: w.index()}
	// A delete in lookupd alone removes the registration, after which no peer commits the UNREGISTER.
	r.here = o.reference.Offers(p.id(), name) || !o.deletedBetween(name, 0, w.index())
	r.everywhere = r.here && !slices.ContainsFunc(w.allNSQDs(), func(n *nsqd) bool {
		return n != p.nsqd && (n.has(name) || o.reference.Offers(n.id(), name))
	})
	t := p.topics[name.Topic]
	h.removals, t.removals = append(h.removals, r), append(t.removals, r)
	w.after(deletionDelay+settleTime, func() { r.confirmed = o.isSteady(p, name.Topic, r.at-settleTime) })
	o.excuse(p.id(), name)
}

// endRemovals is called when an nsqd has created the channel again.
func (h *channelHistory) endRemovals(n *nsqd) {
	for _, r := range h.removals {
		r.here, r.everywhere = r.here && r.process.nsqd != n, false
	}
}

// checkWrite checks a request that changes an nsqd.
func (o *oracle) checkWrite(c nsqdClient, address string) {
	if o.w.repairMode == repairOff {
		o.w.failf("off: %s writes to %s without -repair-channels", c.id, address)
	}
}

// checkSpread checks a request of the leader to create a channel that an nsqd lacks, when it is sent.
func (o *oracle) checkSpread(p *process, name registry.Name) {
	w, h, t := o.w, o.history(name), p.topics[name.Topic]
	for _, r := range h.removals {
		here := r.here && r.process.info == p.info
		// Until a deletion is confirmed, other nsqds get the channel, as they would by fetching it.
		known := r.confirmed || o.isSteady(r.process, name.Topic, r.at-settleTime) && r.at+noticeTime < w.now() &&
			(here || r.process.httpBlocks == 0)
		if (here || r.everywhere) && known && !o.deletedBetween(name, r.index, w.index()) {
			w.failf("revived: %s gets %v, which was deleted on %s at %v", p.address, name, r.process.address, r.at)
		}
	}
	switch {
	case !isDurableChannel(name):
		w.failf("spread: %s gets the ephemeral channel %v", p.address, name)
	case h.requiredAt > 0:
	case slices.ContainsFunc(t.removals, func(r *removal) bool { return !r.confirmed }):
		// A deletion that lookupd has not confirmed looks like a lost disk.
	case t.servedAt > 0 && !t.mayFill:
		w.failf("spread: %s gets %v beside the channel that it has since %v", p.address, name, t.servedAt)
	case h.importedAt == 0 && !o.couldHaveFetched(p, name):
		w.failf("spread: %s gets %v, which is newer than its topic", p.address, name)
	}
}

// couldHaveFetched reports whether a peer may have received a channel before lookupd knew that a process has the topic.
func (o *oracle) couldHaveFetched(p *process, name registry.Name) bool {
	placed, found := o.placements[placementOf(p.nsqd, name.Topic)]
	if !found || placed.at < p.names[registry.Name{Topic: name.Topic}].createdAt {
		return true // The registry still has an earlier topic of that name, so it cannot date this one.
	}
	return slices.ContainsFunc(o.registrations[name], func(r *registration) bool {
		return min(r.applied, r.node.appliedAt(r.receivedAt-noticeTime)) < placed.index
	})
}
