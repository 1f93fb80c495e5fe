package store

// topicSummary has what a command or query would otherwise have to read many rows of a topic for. It is part of the
// indexes.
type topicSummary struct {
	topic string
	topicCounts
}

// topicCounts is not stored if it is zero.
type topicCounts struct {
	channels  int32
	undrained int32 // undrained counts the nsqds that have the topic, and whose drain has not finished.
	crowded   bool  // See maxScannedChannels.
	withdrawn bool  // See View.isWithdrawn.
}

// summaryCache has the summary that a View has used last, because a command reads and changes that of its topic often.
type summaryCache struct {
	topicSummary
	dirty bool
}

func (v *View) summary(topic string) topicCounts {
	if topic != v.lastSummary.topic {
		v.flushSummary()
		s, found := v.indexes.summaries.Get(topicSummary{topic: topic})
		if !found {
			s.topic = topic
		}
		v.lastSummary.topicSummary = s
	}
	return v.lastSummary.topicCounts
}

// topicName returns the string that the summary of a topic has, so that the other indexes need no copy of their own.
func (v *View) topicName(topic []byte) string {
	if string(topic) != v.lastSummary.topic {
		v.summary(string(topic))
	}
	return v.lastSummary.topic
}

func (v *View) setSummary(topic string, counts topicCounts) {
	if old := v.summary(topic); old.withdrawn {
		v.indexes.withdrawnChannels -= int(old.channels)
	}
	if counts.withdrawn {
		v.indexes.withdrawnChannels += int(counts.channels)
	}
	v.lastSummary.topicCounts, v.lastSummary.dirty = counts, true
}

// flushSummary must be called before the summaries are published or read in order.
func (v *View) flushSummary() {
	switch s := v.lastSummary; {
	case !s.dirty:
	case s.topicCounts == topicCounts{}:
		v.indexes.summaries.Delete(s.topicSummary)
	default:
		v.indexes.summaries.ReplaceOrInsert(s.topicSummary)
	}
	v.lastSummary.dirty = false
}
