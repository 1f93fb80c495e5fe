package discovery

import (
	"maps"
	"time"

	"github.com/lookupd/lookupd/discovery/internal/nsqconn"
)

const (
	// topicRetryInterval is how long messages avoid an nsqd that has refused their topic.
	topicRetryInterval = time.Minute
	// topicRefusalLifetime is how long a refusal is kept at least. Older ones are dropped to bound the memory.
	topicRefusalLifetime = time.Hour
)

// lane selects one of the connections to an nsqd.
type lane int

const (
	mainLane lane = iota
	// isolatedLane carries the messages that nsqd may well refuse. nsqd then closes the connection, which delays the
	// other messages on it, and can lose their responses.
	isolatedLane
	laneCount
)

// target is an nsqd that a Producer may publish to. All fields are guarded by pool.mu.
type target struct {
	NSQD
	state State
	conns [laneCount]*nsqconn.Conn // An element is nil while its lane has no connection.

	group    *group // group is where the picker finds the target. It is nil once the target has been removed.
	position int    // position is the target's index in its group.

	err        error         // err is the last failure, until the nsqd has recovered.
	failures   int           // failures counts all failures, so that a response can tell whether it predates one.
	backoff    time.Duration // backoff is the duration of the last ejection.
	probeTimer *time.Timer   // probeTimer is nil unless the backoff is running.
	recovered  time.Time     // recovered is when the last ejection ended.

	refusedTopics map[string]time.Time // refusedTopics has the time of the last refusal of each topic.
}

func (t *target) isRemoved() bool { return t.group == nil }

// hasFailed reports whether the nsqd has yet to recover from its last failure.
func (t *target) hasFailed() bool { return t.state == StateEjected || t.state == StateRecovering }

func (t *target) isEstablished() bool {
	return t.conns[mainLane] != nil && t.conns[mainLane].Established()
}

func (t *target) isStalled() bool {
	for _, conn := range t.conns {
		if conn != nil && conn.Stalled() {
			return true
		}
	}
	return false
}

// load returns the number of requests that nsqd has not responded to.
func (t *target) load() (requests int) {
	for _, conn := range t.conns {
		if conn != nil {
			requests += conn.Load()
		}
	}
	return requests
}

// refuses reports whether the nsqd's last response to such a message was a refusal.
func (t *target) refuses(m message) bool {
	refusesClient := t.state == StateEjected && nsqconn.AsRefusal(t.err).Scope == nsqconn.ScopeClient
	return refusesClient || t.refusesTopic(m.topic)
}

// refusesTopic reports whether the nsqd has refused the last message of the topic.
func (t *target) refusesTopic(topic string) bool {
	_, refuses := t.refusedTopics[topic]
	return refuses
}

func (t *target) isDueForTopicRetry(topic string) bool {
	return time.Since(t.refusedTopics[topic]) >= topicRetryInterval
}

func (t *target) noteRefusedTopic(topic string) {
	if t.refusedTopics == nil {
		t.refusedTopics = map[string]time.Time{}
	}
	maps.DeleteFunc(t.refusedTopics, func(_ string, refused time.Time) bool {
		return time.Since(refused) > topicRefusalLifetime
	})
	t.refusedTopics[topic] = time.Now()
}

func (t *target) cancelProbe() {
	if t.probeTimer != nil {
		t.probeTimer.Stop()
		t.probeTimer = nil
	}
}
