package model_test

import (
	"cmp"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/test/model/reference"
)

// This file says what peers without -repair-channels must repair, and what they must leave alone.

const (
	// startupPeriod is how long after its start an nsqd counts as starting.
	startupPeriod = time.Minute
	// clockResolution is the error of an uptime, because nsqd reports its start time and its date in whole seconds.
	clockResolution = 2 * time.Second
	// publishTime is how soon after the creation of a topic the message of the publisher that has created it arrives.
	publishTime = 2 * time.Millisecond
	// verificationTime is how long a peer may take to find out that it cannot reach an nsqd.
	verificationTime = 10 * time.Second
)

// startLog is what the oracle remembers to judge the start of a repair.
type startLog struct {
	streams []*stream // All connections that have identified themselves, including those that have ended.
	// requestedAt has the time of the first request for a repair that no leader has ended.
	requestedAt map[reference.Placement]time.Duration
	reads       map[readKey]reads
	underWayAt  map[topicOnHost]time.Duration // The last commit at which a repair was under way.
	// perHostUntil has, for each topic, the last commit before which it had a channel for each host.
	perHostUntil map[string]time.Duration
}

// readKey is a topic on an nsqd, as one run of a peer has read it.
type readKey struct {
	reference.Placement
	node *node
}

// reads sums up what a leader has found in a topic.
type reads struct {
	allowedAt time.Duration // When it last found a topic that it may repair without -repair-channels, or 0.
	objection string        // Why the latest read allowed no such repair.
}

type topicOnHost struct{ topic, hostname string }

func newStartLog() startLog {
	return startLog{
		requestedAt: map[reference.Placement]time.Duration{}, reads: map[readKey]reads{},
		underWayAt: map[topicOnHost]time.Duration{}, perHostUntil: map[string]time.Duration{},
	}
}

// isNewOnStartingNSQD reports whether a topic that a process has just created is one for the default repair.
func (o *oracle) isNewOnStartingNSQD(p *process, topic string) bool {
	isStarting := o.w.now()+settleTime < p.startedAt+startupPeriod
	_, earlier := p.countOnDisk(p.topics[topic])
	for at, left := range o.away {
		isSameNSQD := at.Producer == p.nsqd.id() || left.hostname == p.nsqd.hostname()
		wasBare := !left.hasChannel && !o.repairs.repairs[at].pausing
		if at.Topic == topic && isSameNSQD && wasBare {
			return false
		}
	}
	return p.isRecognized && isStarting && earlier == 0
}

// deservesDefaultRepair reports whether such a topic must have its channels now that lookups return the nsqd.
func (o *oracle) deservesDefaultRepair(p *process, topic string, createdAt time.Duration) bool {
	w, publishedAt := o.w, p.topics[topic].firstPublishedAt
	cameFirst := publishedAt > 0 && publishedAt < createdAt+publishTime
	// A leader cannot tell uptime from a step of the clock that has preceded its first contact with the nsqd.
	isDated := p.steppedAt == 0 || p.seenBy[w.leader]
	lacksFlags := func(p *peer) bool { return p.node == nil || !p.node.repairs && !p.node.repairsStarting }
	wasPerHost := o.hasChannelsPerHost(topic) || o.starts.perHostUntil[topic] > createdAt
	return cameFirst && isDated && !wasPerHost && !slices.ContainsFunc(w.peers, lacksFlags)
}

// hasChannelsPerHost reports whether several nsqds have durable channels of a topic, and no two have the same one.
func (o *oracle) hasChannelsPerHost(topic string) bool {
	owners := map[registry.ProducerID]bool{}
	for name, holders := range o.reference.Names {
		if name.Topic != topic || !isDurableChannel(name) {
			continue
		}
		var owner registry.ProducerID
		for h := range holders {
			if owner = cmp.Or(owner, h.Producer); owner != h.Producer {
				return false
			}
			owners[owner] = true
		}
	}
	return len(owners) > 1
}

// judgeRead is called when a leader reads a topic. It notes whether the truth about that topic allows a default repair.
func (o *oracle) judgeRead(leader *node, p *process, topic string) {
	key := readKey{placementOf(p.nsqd, topic), leader}
	r := o.starts.reads[key]
	if r.objection = o.objectionToRepair(p, topic); r.objection == "" {
		r.allowedAt = o.w.now()
	}
	o.starts.reads[key] = r
}

// objectionToRepair returns why only a leader with -repair-channels may begin to repair a topic, or "".
func (o *oracle) objectionToRepair(p *process, topic string) string {
	t := p.topics[topic]
	if t == nil {
		return "the nsqd lacks the topic"
	}
	requestedAt, isRequested := o.starts.requestedAt[placementOf(p.nsqd, topic)]
	_, earlier := p.countOnDisk(t)
	switch {
	case !isRequested:
		return "no peer has requested that"
	case requestedAt > p.startedAt+startupPeriod+clockResolution:
		return "the nsqd had run for over a minute at the request"
	case p.hasDurableChannel(topic):
		return "the topic has a durable channel"
	case len(t.backlog) == 0:
		return "no message waits"
	case earlier > 0:
		return "the messages of an earlier process wait"
	}
	return ""
}

// checkDefaultRepair is called before the oracle applies a command.
func (o *oracle) checkDefaultRepair(e *entry, c registry.Command, result registry.Result, proposedAt time.Duration) {
	for at, r := range o.repairs.all {
		if r.isUnderWay() {
			o.starts.underWayAt[topicOnHost{at.Topic, r.hostname}] = o.w.now()
		}
	}
	for _, topic := range o.reference.Topics() {
		if o.hasChannelsPerHost(topic) {
			o.starts.perHostUntil[topic] = o.w.now()
		}
	}
	switch c := unguarded(c).(type) {
	case registry.RegisterAndRepair:
		if result.Err() == nil {
			at := reference.Placement{Topic: c.Topic, Producer: c.Producer}
			o.checkRequest(e, at, proposedAt)
			o.starts.requestedAt[at] = cmp.Or(o.starts.requestedAt[at], o.w.now())
		}
	case registry.AdvanceRepair:
		if result == registry.ResultChanged {
			o.checkStep(c, proposedAt)
		}
	}
}

// checkRequest checks that a peer has a connection for which it may request a repair, and thereby hide an nsqd.
func (o *oracle) checkRequest(e *entry, at reference.Placement, proposedAt time.Duration) {
	objection := "it has no connection"
	for _, s := range o.starts.streams {
		isOfPeer := s.node.id == e.batch.Origin && s.node.epoch == e.batch.Epoch
		// A peer keeps what an evicted connection has declared.
		wasOpen := s.endedAt == 0 || s.evicted || s.endedAt+noticeTime > proposedAt
		if !isOfPeer || s.info.ID() != at.Producer || !wasOpen {
			continue
		}
		if objection = o.objectionToRequest(s, at, proposedAt); objection == "" {
			return
		}
	}
	o.violated(ruleDeclined, "%s requests a repair of %s on %s, though %s",
		e.batch.Origin, at.Topic, at.Producer, objection)
}

// objectionToRequest returns why a connection is no reason to request a repair, or "".
func (o *oracle) objectionToRequest(s *stream, at reference.Placement, proposedAt time.Duration) string {
	p, age := s.process, proposedAt-s.identifiedAt
	isFirewalled := p.httpBlocks > 0 && p.httpChangedAt < s.identifiedAt && !p.balanced && p.clonedAt == 0
	switch {
	case isFirewalled && !p.exited && age > verificationTime:
		return "it has found the nsqd unreachable"
	case s.node.repairs:
		return ""
	case !s.node.repairsStarting:
		return "it has no flag for that"
	case age > startupPeriod+noticeTime:
		return "the connection is over a minute old"
	case o.hasIntentAt(at), o.wasUnderWay(at.Topic, s.info.Hostname, proposedAt-settleTime):
		return ""
	case !o.wasBareAt(at, s.node.appliedAt(s.identifiedAt-noticeTime)):
		return ""
	case age > noticeTime && o.hasOutlastedRestart(at, p):
		o.exempt(undatedSession) // The end of the earlier process's session has made the topic look new.
		return ""
	}
	return "the nsqd had the topic without a channel before it connected"
}

// hasOutlastedRestart reports whether a session of an earlier process has kept a topic in the registry until this one
// registered it.
func (o *oracle) hasOutlastedRestart(at reference.Placement, p *process) bool {
	placed, found := o.placements[at]
	return found && placed.at < p.startedAt
}

// hasIntentAt reports whether a repair of a topic has begun on any host that has had an address.
func (o *oracle) hasIntentAt(at reference.Placement) bool {
	for other, r := range o.repairs.all {
		if other == at && r.isUnderWay() {
			return true
		}
	}
	return false
}

// wasBareAt reports whether an nsqd has had a topic, and never a durable channel in it, since the registry learned of
// that at or before an index.
func (o *oracle) wasBareAt(at reference.Placement, index uint64) bool {
	known, found := o.placements[at]
	if left, hasLeft := o.away[at]; !found {
		known, found = left.placed, hasLeft
	}
	t := o.w.nsqd(at.Producer).topics[at.Topic]
	isSameTopic := found && t != nil && t.createdAt <= known.at && !t.hadChannel && known.channelIndex == 0
	// The registry forgets an ephemeral topic with its last nsqd, and any topic that an operator deletes.
	mayBeForgotten := registry.IsEphemeral(at.Topic) ||
		o.deletedBetween(registry.Name{Topic: at.Topic}, known.listedIndex, o.w.index())
	return isSameTopic && known.listedIndex <= index && !mayBeForgotten
}

// checkStep checks that a leader without -repair-channels begins only a repair that its latest reads allow.
func (o *oracle) checkStep(step registry.AdvanceRepair, proposedAt time.Duration) {
	leader, at := o.w.leader, reference.Placement{Topic: step.Topic, Producer: step.Producer}
	switch step.Step {
	case registry.RepairPause, registry.RepairFill:
		r := o.starts.reads[readKey{at, leader}]
		isAllowed := r.allowedAt > 0 && r.allowedAt+settleTime > proposedAt
		if !leader.repairs && !isAllowed && !o.wasUnderWay(step.Topic, step.Hostname, proposedAt-settleTime) {
			o.violated(ruleDeclined, "%s begins to repair %s on %s, though %s",
				leader.id, step.Topic, step.Producer, cmp.Or(r.objection, "it has not just read the topic"))
		}
	case registry.RepairFailed, registry.RepairDone:
		delete(o.starts.requestedAt, at)
		if step.Step == registry.RepairFailed && step.Failure == "" {
			o.checked(ruleDeclined)
		}
	}
}

// wasUnderWay reports whether a leader had begun to repair a topic on a host, and not finished by a time.
func (o *oracle) wasUnderWay(topic, hostname string, t time.Duration) bool {
	for at, r := range o.repairs.all {
		if at.Topic == topic && r.hostname == hostname && r.isUnderWay() {
			return true
		}
	}
	at, found := o.starts.underWayAt[topicOnHost{topic, hostname}]
	return found && at >= t
}

// checkBegun checks a request to pause a topic or to create a channel when it is sent. Without -repair-channels, it
// must be part of a repair that a leader has begun. That may have ended while the sender was at work.
func (o *oracle) checkBegun(sender *node, n *nsqd, name registry.Name) {
	since := o.w.now() - settleTime
	switch {
	case n.process == nil: // The request changes nothing.
	case sender.repairs || o.wasUnderWay(name.Topic, n.hostname(), since):
	case o.wasUnderWay(name.Topic, n.process.mistakenFor, since):
		o.exempt(undatedSession)
	default:
		o.violated(ruleDeclined, "%s changes %v on %s, where no repair has begun", sender.id, name, n.address)
	}
}
