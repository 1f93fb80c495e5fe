package discovery

import (
	"errors"
	"slices"
	"time"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// These limits keep a message from dialing a whole fleet that is down, or that lacks a permission.
const (
	// maxLastResorts is how many nsqds a message tries in each round although they are known to fail.
	maxLastResorts = 3
	// requiredRefusals is how many nsqds must refuse a message before the earlier refusals of the others count too.
	requiredRefusals = 3
)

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

	p.startAttemptLocked(d, t)
	return nil, nil
}

// hedge adds an attempt to a delivery that waits for a slow nsqd, if another nsqd has less than half of the load.
// If all are equally slow, a copy of the message would only add to that.
func (p *pool) hedge(d *delivery) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed() {
		return
	}
	load := d.lastConn().Load()
	isBetter := func(t *target) bool { return 2*t.load() < load && p.isEligibleLocked(t, d) }
	needsTest := func(t *target) bool { return t.load() == 0 && isBetter(t) }
	for _, zone := range p.groups.zones() {
		p.connectIdleLocked(zone, 1)
		t := zone.recovering.next(needsTest)
		if t == nil {
			t = zone.ready.next(isBetter)
		}
		if t != nil {
			p.startAttemptLocked(d, t)
			return
		}
	}
}

func (p *pool) startAttemptLocked(d *delivery, t *target) {
	a := &attempt{target: t, address: t.Address, conn: p.connectLocked(t, p.laneLocked(t, d.message))}
	a.request = nsqconn.Request{
		Command: d.message.command, Topic: d.message.topic, Wake: d.wake,
		OnPublished: p.onPublishedLocked(t, d.message),
	}
	a.conn.Send(&a.request)
	d.attempts = append(d.attempts, a)
}

// pickLocked returns an nsqd that is connected and not known to fail, in the local zone if possible. Without one, it
// reports whether one is about to become available.
func (p *pool) pickLocked(d *delivery) (_ *target, isWorthWaiting bool) {
	isEligible := func(t *target) bool { return p.isEligibleLocked(t, d) }
	needsTest := func(t *target) bool { return isEligible(t) && t.load() == 0 }
	for _, zone := range p.groups.zones() {
		d.connectBudget -= p.connectIdleLocked(zone, d.connectBudget)
		if t := zone.recovering.next(needsTest); t != nil {
			return t, false
		}
		if t := zone.ready.nextLessLoaded(isEligible); t != nil {
			return t, false
		}
		if zone.connecting.has(isEligible) || zone.recovering.has(isEligible) {
			return nil, true
		}
		if t := zone.idle.next(isEligible); t != nil { // The budget is spent, but no useful handshake is left.
			p.activateLocked(t)
			return nil, true
		}
	}
	return nil, false
}

// isEligibleLocked reports whether a message may go to an nsqd whose state allows that.
func (p *pool) isEligibleLocked(t *target, d *delivery) bool {
	if t.refusesTopic(d.message.topic) {
		// The permission may have been granted since, but one message should not check that at many nsqds.
		if len(d.refusedBy) > 0 || !t.isDueForTopicRetry(d.message.topic) {
			return false
		}
	}
	return p.canSendLocked(t, d)
}

// canSendLocked reports whether an attempt would be neither a duplicate nor queued on a stalled connection.
func (p *pool) canSendLocked(t *target, d *delivery) bool {
	conn := t.conns[p.laneLocked(t, d.message)]
	isStalled := conn != nil && conn.Stalled()
	return !isStalled && !d.isWaitingFor(t)
}

// connectIdleLocked starts to connect to at most limit idle nsqds, and returns their number. A short program thus
// makes few connections, and a long one soon uses all nsqds, without a message waiting for one that is unreachable.
func (p *pool) connectIdleLocked(zone *zoneGroups, limit int) int {
	count := min(limit, len(zone.idle.members))
	for range count {
		p.activateLocked(zone.idle.members[0])
	}
	return count
}

// pickLastResortLocked returns an nsqd that is ejected or has refused the topic, because that may have changed.
//
// Overdue messages pile up during an outage, so together they try failed nsqds only as often as a single message does,
// and one at a time. All of them follow as soon as an nsqd has taken one.
func (p *pool) pickLastResortLocked(d *delivery) *target {
	if len(d.lastResorts) >= maxLastResorts {
		return nil
	}
	isOverdue := d.isOverdue()
	isOverdueRetry := func(t *target) bool { return isOverdue && !t.refuses(d.message) }
	isRetryDue := time.Since(p.overdueRetries[0]) >= maxRoundDuration
	isUntried := func(t *target) bool {
		mustWait := !isRetryDue || t.load() > 0
		if isOverdueRetry(t) && mustWait {
			return false
		}
		return !slices.Contains(d.lastResorts, t) && !d.refusedBy[t] && p.canSendLocked(t, d)
	}
	t := p.groups.ejected.next(func(t *target) bool { return isUntried(t) && !t.refuses(d.message) })
	if t == nil && len(d.refusedBy) < requiredRefusals {
		t = p.groups.next(isUntried)
	}
	if t == nil {
		return nil
	}
	d.lastResorts = append(d.lastResorts, t)
	if isOverdueRetry(t) {
		copy(p.overdueRetries[:], p.overdueRetries[1:])
		p.overdueRetries[maxLastResorts-1] = time.Now()
	}
	return t
}

// allRefuseLocked reports whether every nsqd refuses a message. A few must have refused this very message, and the
// last response of each other one must be a refusal too.
func (p *pool) allRefuseLocked(d *delivery) bool {
	for _, t := range p.targets {
		if !d.refusedBy[t] && !t.refuses(d.message) {
			return false
		}
	}
	return len(p.targets) > 0 && len(d.refusedBy) >= min(requiredRefusals, len(p.targets))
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
