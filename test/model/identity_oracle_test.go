package model_test

import (
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
)

// This file says when lookupd must tell one process or host from another.

// repairTime is how long after it has identified an nsqd a leader may still send requests to its address.
const repairTime = 10 * time.Second

// trackStartTimes is called after a command was applied to the reference.
func (o *oracle) trackStartTimes(c registry.Command, result registry.Result) {
	maps.DeleteFunc(o.startTimes, func(h holder, _ int64) bool {
		_, open := o.reference.Sessions[h]
		return !open
	})
	if open, ok := c.(registry.OpenSession); ok && open.StartTime != 0 && result.Err() == nil {
		h := holderOf(open.Producer.ID(), open.Session.Node)
		o.startTimes[h], o.startHosts[h] = open.StartTime, open.Producer.Hostname
		switch p := o.w.nsqd(h.Producer).process; {
		case p == nil:
		case p.startTime < open.StartTime:
			o.trackClone(p)
		case p.startTime == open.StartTime && p.info.Hostname != open.Producer.Hostname:
			p.mistakenFor = open.Producer.Hostname
		}
	}
}

// isDated reports whether the registry has the start time of a process, and that of no other with its ID. With all, it
// must have it for each session.
func (o *oracle) isDated(p *process, all bool) (dated bool) {
	for h := range o.reference.Sessions {
		switch start := o.startTimes[h]; {
		case h.Producer != p.id():
		case start == p.startTime:
			dated = true
		case start != 0 || all:
			return false
		}
	}
	return dated
}

// isHiddenFromClone reports whether a process has had a clone, and a peer may have been unable to reach both. The clone
// then looks like a restart at a new IP address.
func (o *oracle) isHiddenFromClone(p *process) bool {
	return p.clonedAt > 0 && (p.exiting || p.httpBlocks > 0 || !o.faultlessSince(p.nsqd, p.clonedAt))
}

// trackClone is called when a clone's start time is committed, and when one of its connections ends. original is nil
// if it has stopped.
func (o *oracle) trackClone(original *process) {
	if original != nil && o.isHiddenFromClone(original) {
		original.supersededAt = o.w.now()
	}
}

// cloneRead is called when a leader looks for a topic on a clone, because it cannot reach the original. It finds no
// pause there, and may end the repair.
func (o *oracle) cloneRead(original *process, topic string) {
	if pause := original.pauses[topic]; pause != nil && !pause.byOperator {
		o.relax(unreachableOriginal)
		pause.lostBy = unreachableOriginal
		o.waive(original.nsqd, original.topics[topic], unreachableOriginal)
	}
}

// isCloneConnected reports whether a peer has a connection from a clone of a process.
func (o *oracle) isCloneConnected(p *process) bool {
	return slices.ContainsFunc(o.streams, func(s *stream) bool { return s.info.ID() == p.id() && s.process.isClone })
}

// mayBeReplacedByClone reports whether a connection has yet to show that its process has outlived such a clone.
func (o *oracle) mayBeReplacedByClone(s *stream) bool {
	p := s.process
	if o.isCloneConnected(p) && o.isHiddenFromClone(p) {
		return true
	}
	isShown := p.clone == nil && s.lastAt > max(p.cloneStoppedAt, p.supersededAt) && s.lastAt+settleTime < o.w.now()
	return p.supersededAt > 0 && !isShown
}

// awaitsSecondPing reports whether an ephemeral name may still be missing after such a clone. If the name was ever
// deleted in lookupd, the peer restores it only after a further command has shown that the nsqd keeps it.
func (o *oracle) awaitsSecondPing(s *stream, name registry.Name) bool {
	since := s.process.supersededAt
	isRecent := since > 0 && o.w.now() < since+2*pingInterval+settleTime
	return isRecent && isEphemeral(name) && o.deletedBetween(name, 0, o.w.index())
}

// wasDroppedBehindClone reports whether a channel has gone with its ephemeral topic since a REGISTER, while such a
// clone may have hidden the process. A restored connection creates no durable name.
func (o *oracle) wasDroppedBehindClone(r *registration, name registry.Name) bool {
	return r.applied < o.drops[name].index && r.process.supersededAt > 0
}

// staysDroppedBehindClone reports whether that has happened since the latest REGISTER of a channel by a process.
func (o *oracle) staysDroppedBehindClone(p *process, name registry.Name) bool {
	for _, r := range slices.Backward(o.registrations[name]) {
		if r.process == p {
			return o.wasDroppedBehindClone(r, name)
		}
	}
	return false
}

// checkWrite checks a request that changes an nsqd when it is sent.
func (o *oracle) checkWrite(c network, x exchange, name registry.Name) {
	w := o.w
	if w.repairMode == repairOff {
		o.violated(ruleOff, "%s writes to %s, though no peer has a flag for repairs", c.id, x.to.address)
	}
	if x.viaBalancer {
		o.checkBalancedWrite(c, x, name.Topic)
	}
	if x.to.balanced || x.to.clone != nil {
		o.checked(ruleIdentified)
	}
	if name.Channel != "" && !x.isStray() {
		o.checkCreation(c, x.to, name)
	}
}

// renamed is called when the data of an nsqd has got a new host name. lookupd cannot know that it is the same data.
func (o *oracle) renamed(n *nsqd) {
	for name, t := range n.topics {
		if pause := n.pauses[name]; pause != nil && !pause.byOperator {
			o.relax(movedInRepair)
			pause.orphaned = true
		}
		if t.hadChannel {
			o.waive(n, t, movedInRepair)
		}
	}
}

// isRepairedAsEarlierHost reports whether a pausing repair belongs to a host for which a peer has mistaken a process.
func (o *oracle) isRepairedAsEarlierHost(p *process, topic string) bool {
	for at, r := range o.repairs.all {
		if at == placementOf(p.nsqd, topic) && r.pausing && r.hostname == p.mistakenFor {
			return true
		}
	}
	return false
}

// isListedAsLateHost reports whether a late session has left the name of a replaced host in the registry. The leader
// then finds another host at the address than it expects, and repairs nothing there.
func (o *oracle) isListedAsLateHost(p *process) bool {
	return p.lateHost != "" && o.reference.Infos[p.id()].Hostname == p.lateHost
}

// isNamed reports whether lookupctl check finds a paused topic on an nsqd. It looks on all nsqds that have the topic if
// the registry has a pause of it on a host that is not connected, and it names a pause that a leader cannot undo.
func (o *oracle) isNamed(n *nsqd, topic string) bool {
	return slices.ContainsFunc(o.w.head.Repairs(), func(r registry.Repair) bool {
		return r.Pausing && r.Topic == topic && (!r.Connected || r.NSQD.ID() == n.id())
	})
}

// absence is a placement that has ended without a durable channel, while its nsqd may have kept the topic.
type absence struct {
	placed
	hostname  string
	startTime int64 // The start time that the registry had, or 0.
}

// trackAbsence is called when the registry no longer has a topic on an nsqd.
func (o *oracle) trackAbsence(at reference.Placement, p placed, c registry.Command) {
	var peer registry.NodeID
	switch c := c.(type) {
	case registry.CloseSession:
		peer = c.Session.Node
	case registry.EndOrphan:
		peer = c.Session.Node
	case registry.Release:
		peer = c.Session.Node
	case registry.OpenSession: // It has closed the sessions that had the start time of an earlier process.
		for h := range o.startTimes {
			if h.Producer == at.Producer && o.startTimes[h] < c.StartTime {
				peer = h.Node
			}
		}
	default:
		delete(o.away, at)
		return
	}
	if p.hasChannel && !p.hasUndeletedChannel { // Only a dead connection or a lagging peer had kept them registered.
		p.hasChannel = false
		p.emptied = true
	}
	// If a new host has connected at the address, the topic counts as that host's, which had not been verified.
	a := absence{placed: p, hostname: p.hostname}
	if h := holderOf(at.Producer, peer); o.startHosts[h] == p.hostname {
		a.startTime = o.startTimes[h]
	}
	o.away[at] = a
}

// resumedIndex returns since when lookupd has known that a process has a topic, if that process has only reconnected.
func (o *oracle) resumedIndex(at reference.Placement) (_ uint64, resumed bool) {
	a, n := o.away[at], o.w.nsqd(at.Producer)
	p, t := n.process, n.topics[at.Topic]
	if p == nil || t == nil || t.hadChannel || a.hasChannel || a.emptied || registry.IsEphemeral(at.Topic) {
		return 0, false
	}
	isSame := a.startTime == p.startTime && a.at >= max(t.createdAt, p.startedAt)
	return a.index, isSame && !o.deletedBetween(registry.Name{Topic: at.Topic}, a.index, o.w.index())
}

// looksResumed returns the exemption by which lookupd may take a new topic for one that was there before a reconnect.
func (o *oracle) looksResumed(n *nsqd, topic string) (_ exemption, found bool) {
	switch a, found := o.away[placementOf(n, topic)]; {
	case !found || a.hasChannel || n.process == nil:
		return "", false
	case a.startTime >= n.process.startTime: // A later start time is that of a clone, which has hidden this process.
		return earlierTopic, true
	default:
		return undatedSession, a.startTime == 0 && a.hostname == n.hostname()
	}
}
