package nsqconn

import (
	"slices"
	"time"
)

const (
	// StallTimeout is how long a connection may wait without progress until it counts as stalled. Progress is the end
	// of the handshake, a response, or a move of the oldest request's upload. Later uploads do not count, because the
	// kernel of a frozen nsqd still acknowledges them. A stalled connection stays open, because nsqd may only be slow.
	StallTimeout = time.Second
	// sampleInterval is how often a connection that waits for a response checks its upload.
	sampleInterval = StallTimeout / 4
	// minWriteTimeout is how long a connection stays open while nsqd's host acknowledges nothing. A longer WriteTimeout
	// applies during the upload of a large message.
	minWriteTimeout = 5 * time.Second
)

// progress is what a Conn knows about its wait for the next response. Its fields are guarded by Conn.mu.
type progress struct {
	timer  *time.Timer // timer calls checkProgress.
	socket *socket     // socket is nil until the dial has succeeded.

	last          time.Time // last is the time of the last progress, or when the wait began.
	stallReported bool

	// lastSample is nil until the first sample of a wait. One from before the wait would make the bytes of earlier
	// requests count as a move of this one.
	lastSample *sample
	moved      time.Time // moved is when the upload last moved, or when the wait began.
}

// Stalled reports whether the connection has waited for StallTimeout without progress.
func (c *Conn) Stalled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isStalledLocked()
}

func (c *Conn) isStalledLocked() bool {
	return c.isWaitingLocked() && time.Since(c.progress.last) >= StallTimeout
}

func (c *Conn) noteProgressLocked() {
	now := time.Now()
	c.progress.last, c.progress.moved, c.progress.stallReported = now, now, false
	c.progress.timer.Reset(sampleInterval)
}

// checkProgress runs for as long as the connection waits. It reports the beginning of a stall, and its end if the
// upload moves again.
func (c *Conn) checkProgress() {
	c.mu.Lock()
	if c.closed || !c.isWaitingLocked() {
		c.mu.Unlock()
		return
	}
	wasStalled := c.progress.stallReported
	c.sampleUploadLocked()
	isStalled := c.isStalledLocked()
	c.progress.stallReported = isStalled
	if isStalled {
		c.progress.timer.Reset(StallTimeout) // Many nsqds may be frozen for long, so a stall is sampled less often.
	} else {
		c.progress.timer.Reset(sampleInterval)
	}
	c.mu.Unlock()

	switch {
	case isStalled && !wasStalled:
		c.reportStall()
	case wasStalled && !isStalled:
		c.callbacks.OnResumed()
	}
}

// sampleUploadLocked notes progress if the oldest request's upload has moved, and postpones a stall while the bytes may
// be waiting for the uplink. It ends the connection if nsqd's host takes no more bytes, for example because a NAT has
// forgotten the connection, which a new one can cure.
func (c *Conn) sampleUploadLocked() {
	p := &c.progress
	if p.socket == nil {
		return
	}
	current := p.socket.sample()
	hasMoved := current.hasMovedSince(p.lastSample)
	p.lastSample = &current
	isUploadingOldest := len(c.inFlight) > 0 && current.delivered < c.inFlight[0].uploadEnd
	timeout := minWriteTimeout
	if isUploadingOldest {
		timeout = max(timeout, c.config.WriteTimeout)
	}
	if hasMoved || current.isAllDelivered {
		p.moved = time.Now()
	}
	switch {
	case hasMoved && isUploadingOldest:
		c.uplink.noteUpload(c)
		c.noteProgressLocked()
	case time.Since(p.moved) >= timeout:
		c.interrupt()
	case !current.isAllDelivered && c.uplink.IsBusyFor(c) && !p.stallReported:
		p.last = time.Now()
	}
}

func (c *Conn) reportStall() {
	c.callbacks.OnStalled()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range slices.Concat(c.inFlight, c.queued) {
		r.wake()
	}
	c.interruptIfShutDownLocked()
}
