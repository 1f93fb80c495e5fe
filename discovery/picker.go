package discovery

import (
	"errors"
	"slices"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// maxLastResorts is how many nsqds a message tries in each round although they are ejected or have refused its topic.
// The limit keeps a message from dialing a whole fleet that is down, or that lacks a permission.
const maxLastResorts = 3

var (
	errPoolClosed = errors.New("the pool is closed")
	errAllRefuse  = errors.New("every nsqd refuses the message")
)

// send adds an attempt to a delivery. If no nsqd is available now, it returns a channel that is closed when that may
// have changed. After an error, no further attempt can succeed.
func (p *pool) send(d *delivery) (changed <-chan struct{}, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed() {
		return nil, errPoolClosed
	}
	t, isWorthWaiting := p.pickLocked(d)
	if t == nil && !isWorthWaiting {
		if p.allRefuseLocked(d) {
			return nil, errAllRefuse
		}
		t = p.pickLastResortLocked(d)
	}
	if t == nil {
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		return p.changed, nil
	}

	a := &attempt{target: t, address: t.Address, conn: p.connectLocked(t, p.laneLocked(t, d.message))}
	a.request = nsqconn.Request{
		Command: d.message.command, Topic: d.message.topic, Wake: d.wake,
		OnPublished: p.onPublishedLocked(t, d.message),
	}
	a.conn.Send(&a.request)
	d.attempts = append(d.attempts, a)
	return nil, nil
}

// pickLocked returns an nsqd that is connected and not known to fail, in the local zone if possible. Without one, it
// reports whether one is about to become available.
func (p *pool) pickLocked(d *delivery) (_ *target, isWorthWaiting bool) {
	isEligible := func(t *target) bool {
		if d.isWaitingFor(t) {
			return false
		}
		if t.refusesTopic(d.message.topic) { // The permission may have been granted since.
			return len(d.refusedBy) == 0 && t.isDueForTopicRetry(d.message.topic)
		}
		return true
	}
	needsTest := func(t *target) bool { return isEligible(t) && t.load() == 0 }
	for _, zone := range []*zoneGroups{&p.groups.local, &p.groups.remote} {
		p.connectIdleLocked(&zone.idle, d.connectLimit())
		if t := zone.recovering.next(needsTest); t != nil {
			return t, false
		}
		if t := zone.ready.nextLessLoaded(isEligible); t != nil {
			return t, false
		}
		for _, g := range []*group{&zone.connecting, &zone.recovering, &zone.idle} {
			if slices.ContainsFunc(g.members, isEligible) {
				return nil, true
			}
		}
	}
	return nil, false
}

// connectIdleLocked starts to connect to a few idle nsqds. A short program thus makes few connections, and a long one
// soon uses all nsqds, without a message waiting for one that is unreachable.
func (p *pool) connectIdleLocked(idle *group, limit int) {
	for range min(limit, len(idle.members)) {
		t := idle.members[0]
		p.connectLocked(t, mainLane)
		p.setStateLocked(t, StateConnecting)
	}
}

// pickLastResortLocked returns an nsqd that is ejected or has refused the topic, because that may have changed. It
// skips those that are stalled, where the message would only queue.
func (p *pool) pickLastResortLocked(d *delivery) *target {
	if len(d.lastResorts) >= maxLastResorts {
		return nil
	}
	isEligible := func(t *target) bool {
		return !slices.Contains(d.lastResorts, t) && !d.isWaitingFor(t) && !t.isStalled()
	}
	t := p.groups.ejected.next(func(t *target) bool { return isEligible(t) && !t.refusesTopic(d.message.topic) })
	for _, g := range p.groups.all() {
		if t == nil {
			t = g.next(isEligible)
		}
	}
	if t != nil {
		d.lastResorts = append(d.lastResorts, t)
	}
	return t
}

// allRefuseLocked reports whether every nsqd refuses a message. A few must have refused this very message, and the
// last response of each other one must be a refusal too.
func (p *pool) allRefuseLocked(d *delivery) bool {
	confirmed := 0
	for _, t := range p.targets {
		switch {
		case d.refusedBy[t]:
			confirmed++
		case !t.refusesClient() && !t.refusesTopic(d.message.topic):
			return false
		}
	}
	return confirmed > 0 && confirmed >= min(maxLastResorts, len(p.targets))
}

// laneLocked returns the connection that a message should take.
func (p *pool) laneLocked(t *target, m message) lane {
	if p.isPermissionUnknownLocked(m) || t.refusesTopic(m.topic) || m.delay > defaultMaxDelay {
		return isolatedLane
	}
	return mainLane
}

// isPermissionUnknownLocked reports whether a message needs a permission that no nsqd has confirmed.
func (p *pool) isPermissionUnknownLocked(m message) bool {
	isPing := m.command == nil
	return p.config.AuthSecret != "" && !isPing && !p.permittedTopics[m.topic]
}

// regroupLocked moves a target to the group of its zone and state.
func (p *pool) regroupLocked(t *target) {
	g := p.groups.of(t.state, p.zone == "" || t.Zone == p.zone)
	if t.group == g {
		return
	}
	if t.group != nil {
		t.group.remove(t)
	}
	g.add(t)
}
