package discovery

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

// An ejection lasts twice as long as the last one, from minEjection to maxEjection. It starts from the minimum again
// once the nsqd has worked for maxEjection, so that an nsqd that keeps failing after each recovery costs little.
const (
	minEjection = time.Second
	maxEjection = time.Minute
)

var errStalled = fmt.Errorf("no response for %v", nsqconn.StallTimeout)

// connectLocked returns the connection of a lane, and starts one if there is none.
func (p *pool) connectLocked(t *target, l lane) *nsqconn.Conn {
	if t.conns[l] != nil {
		return t.conns[l]
	}
	var conn *nsqconn.Conn
	conn = nsqconn.New(t.Address, p.config, &p.uplink, nsqconn.Callbacks{
		OnEstablished: func() {
			p.update(t, func() {
				if l == mainLane { // A handshake counts as the probe, even if it was slow or made for a message.
					t.cancelProbe()
				}
			})
		},
		OnResumed: func() { p.update(t, func() {}) },
		OnStalled: func() {
			p.update(t, func() {
				if t.conns[l] == conn { // The timer of a connection may fire while that is being closed.
					p.ejectLocked(t, errStalled)
				}
			})
		},
		OnClosed: func(err error) { p.update(t, func() { p.applyCloseLocked(t, l, err) }) },
	})
	t.conns[l] = conn
	p.running.Go(func() { conn.Run(p.ctx) })
	return conn
}

// activateLocked starts the connection with which an nsqd becomes ready.
func (p *pool) activateLocked(t *target) {
	p.connectLocked(t, mainLane)
	p.setStateLocked(t, StateConnecting)
}

// update applies an event to a target, derives its state, and logs if it has failed or recovered.
func (p *pool) update(t *target, applyLocked func()) {
	p.mu.Lock()
	if t.isRemoved() || p.isClosed() {
		p.mu.Unlock()
		return
	}
	hadFailed := t.hasFailed()
	applyLocked()
	p.advanceLocked(t)
	p.notifyLocked()
	hasFailed, address, err := t.hasFailed(), t.Address, t.err
	p.mu.Unlock()

	switch {
	case p.logger == nil:
	case hasFailed && !hadFailed:
		p.logger.Warn("ejected an nsqd", slog.String("nsqd", address), slog.Any("err", err))
	case hadFailed && !hasFailed:
		p.logger.Info("an ejected nsqd has recovered", slog.String("nsqd", address))
	}
}

// advanceLocked moves a target to the state that its connections justify.
func (p *pool) advanceLocked(t *target) {
	switch t.state {
	case StateIdle:
	case StateRecovering:
		if t.conns[mainLane] == nil { // nsqd has refused the message that was to test it, so the probe starts again.
			p.setStateLocked(t, StateEjected)
			p.connectLocked(t, mainLane)
		}
	case StateConnecting, StateReady:
		if t.conns[mainLane] == nil { // nsqd has closed the connection because of a message.
			p.setStateLocked(t, StateIdle)
		} else if t.state == StateConnecting && t.isEstablished() {
			p.setStateLocked(t, StateReady)
		}
	case StateEjected:
		if t.probeTimer != nil {
			return
		}
		// The handshake is the probe. A connection that has stalled is a better one: an nsqd whose disk hangs would
		// pass a handshake, but does not respond on that connection.
		p.connectLocked(t, mainLane)
		if t.isEstablished() && !t.isStalled() {
			p.setStateLocked(t, StateRecovering)
		}
	}
}

// applyCloseLocked ejects an nsqd whose connection has ended, unless it has only refused a message or a topic.
func (p *pool) applyCloseLocked(t *target, l lane, err error) {
	t.conns[l] = nil
	switch refusal := nsqconn.AsRefusal(err); refusal.Scope {
	case nsqconn.ScopeMessage:
	case nsqconn.ScopeTopic:
		t.noteRefusedTopic(refusal.Topic)
		delete(p.permittedTopics, refusal.Topic)
	default:
		p.ejectLocked(t, err)
	}
}

func (p *pool) ejectLocked(t *target, err error) {
	t.err = err
	t.failures++
	if t.probeTimer != nil { // Failures during a backoff do not lengthen it.
		return
	}
	if !t.hasFailed() && time.Since(t.recovered) >= maxEjection {
		t.backoff = 0
	}
	t.backoff = min(max(2*t.backoff, minEjection), maxEjection)
	p.setStateLocked(t, StateEjected)

	var timer *time.Timer
	timer = time.AfterFunc(jitter(t.backoff), func() {
		p.update(t, func() {
			if t.probeTimer == timer { // A timer may fire while it is being stopped.
				t.probeTimer = nil
			}
		})
	})
	t.probeTimer = timer
}

// onPublishedLocked returns what to call if an nsqd takes a message, or nil if that would tell nothing new.
func (p *pool) onPublishedLocked(t *target, m message) func() {
	confirmsPermission := p.isPermissionUnknownLocked(m)
	if !t.hasFailed() && !t.refusesTopic(m.topic) && !confirmsPermission {
		return nil
	}
	failures := t.failures
	return func() {
		p.update(t, func() {
			delete(t.refusedTopics, m.topic)
			if confirmsPermission {
				p.permittedTopics[m.topic] = true
			}
			// A late response follows a stall, and does not show that the nsqd is fast again.
			if t.hasFailed() && t.failures == failures {
				p.recoverLocked(t)
			}
		})
	}
}

// recoverLocked ends an ejection. If no other nsqd is ready, the cause was probably shared, such as the publisher's own
// network. The others are then probed soon, so that this one does not get all messages for a minute.
func (p *pool) recoverLocked(t *target) {
	endsOutage := len(p.groups.local.ready.members)+len(p.groups.remote.ready.members) == 0
	t.cancelProbe()
	if t.isEstablished() {
		p.setStateLocked(t, StateReady)
	} else { // The message has taken the isolated lane.
		p.activateLocked(t)
	}
	if !endsOutage {
		return
	}
	for _, other := range p.groups.ejected.members {
		if other.backoff > minEjection && other.probeTimer != nil {
			other.backoff = minEjection
			other.probeTimer.Reset(jitter(minEjection))
		}
	}
}

func (p *pool) setStateLocked(t *target, state State) {
	hadFailed := t.hasFailed()
	t.state = state
	if hadFailed && !t.hasFailed() {
		t.err, t.recovered = nil, time.Now()
	}
	p.regroupLocked(t)
}
