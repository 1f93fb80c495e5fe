package model_test

import (
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

// repairMode says which peers have -repair-channels and -repair-starting-nsqds.
type repairMode string

const (
	repairOff     repairMode = "off"
	repairDefault repairMode = "on for starting nsqds"
	repairOn      repairMode = "on"
	repairMixed   repairMode = "drawn at each start"
)

// drawRepairFlags returns -repair-channels and -repair-starting-nsqds for a peer that starts now.
func (p *peer) drawRepairFlags() (channels, starting bool) {
	switch p.w.repairMode {
	case repairOff:
		return false, false
	case repairDefault:
		return false, true
	}
	return p.w.repairMode == repairOn || p.w.oneIn(2, string(p.id)), !p.w.oneIn(3, "starting at "+string(p.id))
}

// pause is the pause of a topic on an nsqd. nsqd does not know who asked for it, but the oracle does.
type pause struct {
	byOperator      bool
	seenAt          time.Duration // When a leader first read it, or 0.
	precedingReadAt time.Duration // When a leader last read the topic before an operator paused it, or 0.
	// ambiguous is set if an operator's pause fell within a repair's own, so that no leader can tell them apart.
	ambiguous bool
	// anonymous is set if lookupd knew another nsqd with the same host name, and so cannot follow it to a new address.
	anonymous bool
	// orphaned is set if lookupd cannot know that this is its own pause. It must then leave it to the operator.
	orphaned bool
	// lostBy is the exemption by which the registry may have no record of this pause of lookupd, if there is one.
	lostBy exemption
}

// isLeftAlone reports whether no leader will undo the pause.
func (p *pause) isLeftAlone() bool { return p.byOperator || p.orphaned || p.lostBy != "" }

// readTopic returns the statistics of a topic, if the process has it.
func (c network) readTopic(p *process, topic string) []nsqstats.Topic {
	var stats nsqstats.Topic
	for _, name := range p.sortedNames() {
		if name.Topic == topic && name.Channel != "" {
			stats.Channels = append(stats.Channels, nsqstats.Channel{Name: name.Channel})
		} else if name.Topic == topic {
			stats.Name = topic
		}
	}
	c.w.oracle.topicRead(p, topic)
	c.w.oracle.judgeRead(c.node, p, topic)
	if pause := p.pauses[topic]; pause != nil {
		stats.Paused = true
		if pause.seenAt == 0 {
			pause.seenAt = c.w.now()
		}
	}
	if stats.Name == "" {
		return nil
	}
	t := p.topics[topic]
	own, earlier := p.countOnDisk(t)
	stats.Depth, stats.OnDisk, stats.Messages = int64(len(t.backlog)), int64(own+earlier), t.published
	return []nsqstats.Topic{stats}
}

func (c network) pause(p *process, x exchange, topic string) {
	added := &pause{anonymous: p.hasNamesake}
	if x.isStray() {
		added.lostBy = joinedBalancer
	} else {
		c.w.oracle.checkPause(p, topic)
	}
	if p.pauses[topic] == nil {
		p.pauses[topic] = added
	}
}

func (c network) unpause(p *process, x exchange, topic string) {
	if !x.isStray() {
		c.w.oracle.checkUnpause(p, topic)
	}
	delete(p.pauses, topic)
	p.pump(topic, byLookupd)
	c.w.oracle.checkRepaired()
}
