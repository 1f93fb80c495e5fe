package model_test

import (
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
	// lapsed is set if a clone has replaced the nsqd's session before a leader had confirmed the deletion.
	lapsed bool
}

// placed says since when the registry has had a topic on an nsqd.
type placed struct {
	at         time.Duration
	index      uint64
	hostname   string
	hasChannel bool // The registry has a durable channel there.
	emptied    bool // The last one that it had there was deleted.
}

func placementOf(n *nsqd, topic string) reference.Placement {
	return reference.Placement{Topic: topic, Producer: n.id()}
}

// trackPlacements is called after a command was applied to the reference.
func (o *oracle) trackPlacements(c registry.Command) {
	for at, p := range o.placements {
		if !o.reference.Offers(at.Producer, registry.Name{Topic: at.Topic}) {
			o.trackAbsence(at, p, c)
			delete(o.placements, at)
		}
	}
	for name, holders := range o.reference.Names {
		for h := range holders {
			at := reference.Placement{Topic: name.Topic, Producer: h.Producer}
			if _, found := o.placements[at]; !found {
				p := placed{at: o.w.now(), index: o.w.index()}
				if index, resumed := o.resumedIndex(at); resumed {
					p.index = index
				}
				o.placements[at] = p
			}
		}
	}
	for at, p := range o.placements {
		// During a repair, a topic whose last channel goes with a peer's session looks like a new one.
		has := o.offersDurableChannel(at)
		if o.repairs.repairs[at].isUnderWay() && p.hasChannel && !has {
			o.exempt(sessionLostInRepair)
			p.index = o.w.index()
		}
		p.hasChannel, p.emptied = has, p.emptied && !has
		p.hostname = o.reference.Infos[at.Producer].Hostname
		o.placements[at] = p
	}
}

// trackIntent is called when a leader has committed that it found a topic without a durable channel.
func (o *oracle) trackIntent(at reference.Placement) {
	t := o.w.nsqd(at.Producer).topics[at.Topic]
	if t == nil {
		return
	}
	if !t.foundBare { // The leader has read an earlier topic, and its commit was slow.
		t.replacedInRepair = true
	}
	// If a client's first channel was registered in between, that looks like the registration of an earlier topic.
	if p := o.placements[at]; p.hasChannel && t.servedAt > 0 {
		o.exempt(overtakenIntent)
		p.index = o.w.index()
		o.placements[at] = p
	}
}

// channelDeleted is called when a durable channel was deleted on an nsqd.
func (o *oracle) channelDeleted(p *process, name registry.Name) {
	w, h := o.w, o.history(name)
	r := &removal{process: p, at: w.now(), index: w.index()}
	// A delete in lookupd alone removes the registration, after which no peer commits the UNREGISTER.
	isHeld := o.reference.Offers(p.id(), name) || !o.deletedBetween(name, 0, w.index())
	// Nor does a peer at which a half-open connection still declares the channel. That of another host is not replaced,
	// and neither is one of this process if the balancer keeps the peer from verifying the source of the newer one.
	isShadowed := slices.ContainsFunc(o.streams, func(s *stream) bool {
		stays := s.info.Hostname != p.info.Hostname || p.balanced && s.halfOpen
		return s.info.ID() == p.id() && stays && s.declared[name] != nil
	})
	// A peer takes the UNREGISTER of an older connection for a shutdown if a clone has connected since.
	isCloned := slices.ContainsFunc(o.streams, func(s *stream) bool {
		return s.info.ID() == p.id() && s.process.isClone
	})
	r.here = isHeld && !isShadowed && !isCloned
	if !r.here {
		o.exempt(unreportedDeletion)
	}
	r.everywhere = r.here && !slices.ContainsFunc(w.allNSQDs(), func(n *nsqd) bool {
		return n != p.nsqd && (n.has(name) || o.reference.Offers(n.id(), name))
	})
	t := p.topics[name.Topic]
	h.removals, t.removals = append(h.removals, r), append(t.removals, r)
	w.after(deletionDelay+settleTime, func() {
		r.confirmed = !r.lapsed && o.isSteady(p, name.Topic, r.at-settleTime)
		if r.confirmed && w.leader.repairs && p.httpBlocks == 0 && o.isKeptAway(p, name) {
			o.checked(ruleRevived) // The leader has had time for a repair, and checkSpread would have seen it.
		}
	})
	o.excuse(p.id(), name)
}

// cloned is called when a clone of a process starts. To a deletion that awaits its confirmation, the clone's session
// looks like a restart.
func (o *oracle) cloned(p *process) {
	for _, h := range o.channels {
		for _, r := range h.removals {
			isPending := !r.confirmed && h.confirmedIndex[p.id()] <= r.index
			if r.process == p && isPending {
				r.lapsed = true
			}
		}
	}
}

// endRemovals is called when an nsqd has created the channel again.
func (h *channelHistory) endRemovals(n *nsqd) {
	for _, r := range h.removals {
		r.here, r.everywhere = r.here && r.process.nsqd != n, false
	}
}

// removalsInForce returns the deletions of a channel that must keep a repair from creating it on a process.
func (o *oracle) removalsInForce(p *process, name registry.Name) (found []*removal) {
	for _, r := range o.history(name).removals {
		if (r.isOn(p) || r.everywhere) && !o.deletedBetween(name, r.index, o.w.index()) {
			found = append(found, r)
		}
	}
	return found
}

func (r *removal) isOn(p *process) bool { return r.here && r.process.info == p.info }

// isKnown reports whether the leader must know by now that a deletion concerns a process. Until a deletion is
// confirmed, other nsqds get the channel, as they would by fetching it.
func (o *oracle) isKnown(r *removal, p *process, topic string) bool {
	isNoticed := !r.lapsed && o.isSteady(r.process, topic, r.at-settleTime) && r.at+noticeTime < o.w.now()
	return r.confirmed || isNoticed && (r.isOn(p) || r.process.httpBlocks == 0 && o.isDated(r.process, false))
}

// isKeptAway reports whether a process lacks a channel that a repair could create, were it not for a deletion.
func (o *oracle) isKeptAway(p *process, name registry.Name) bool {
	mayBeWanted := o.history(name).requiredAt > 0 || !p.hasDurableChannel(name.Topic)
	isKnown := func(r *removal) bool { return o.isKnown(r, p, name.Topic) }
	return mayBeWanted && !p.has(name) && slices.ContainsFunc(o.removalsInForce(p, name), isKnown)
}

// checkSpread checks a request of the leader to create a channel that an nsqd lacks, when it is sent.
func (o *oracle) checkSpread(p *process, name registry.Name) {
	h, t := o.history(name), p.topics[name.Topic]
	for _, r := range o.removalsInForce(p, name) {
		if o.isKnown(r, p, name.Topic) {
			o.violated(ruleRevived, "%s gets %v, which was deleted on %s at %v",
				p.address, name, r.process.address, r.at)
		}
		o.exempt(unconfirmedDeletion)
	}
	if !isDurableChannel(name) {
		o.violated(ruleSpread, "%s gets the ephemeral channel %v", p.address, name)
	}
	if h.requiredAt > 0 {
		return
	}
	o.checked(ruleSpread)
	isServed := t.servedAt > 0 && !t.foundBare
	isNewer := h.importedAt == 0 && !o.couldHaveFetched(p, name)
	switch {
	case !isServed && !isNewer:
	case slices.ContainsFunc(t.removals, func(r *removal) bool { return !r.confirmed }):
		o.exempt(unconfirmedDeletion) // It looks like a lost disk.
	case isServed && !t.replacedInRepair:
		o.violated(ruleSpread, "%s gets %v beside the channel that it has since %v", p.address, name, t.servedAt)
	case !isNewer:
		o.exempt(replacedInRepair)
	case o.hasEarlierTopic(p, name.Topic):
		o.exempt(earlierTopic)
	default:
		o.violated(ruleSpread, "%s gets %v, which is newer than its topic", p.address, name)
	}
}

// hasEarlierTopic reports whether the registry cannot date a topic of a process, because it still has an earlier topic
// of that name.
func (o *oracle) hasEarlierTopic(p *process, topic string) bool {
	placed, found := o.placements[placementOf(p.nsqd, topic)]
	return !found || placed.at < p.names[registry.Name{Topic: topic}].createdAt
}

// couldHaveFetched reports whether a peer may have received a channel before lookupd knew that a process has the topic.
func (o *oracle) couldHaveFetched(p *process, name registry.Name) bool {
	placed := o.placements[placementOf(p.nsqd, name.Topic)]
	return slices.ContainsFunc(o.registrations[name], func(r *registration) bool {
		return min(r.applied, r.node.appliedAt(r.receivedAt-noticeTime)) < placed.index
	})
}
