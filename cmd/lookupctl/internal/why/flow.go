package why

import (
	"cmp"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

const (
	// minFailures is the number of timeouts or requeues between two samples that is more than an occasional retry.
	minFailures = 3
	// noise is the number of messages by which a queue fluctuates without meaning anything.
	noise = 10
	// syncInterval is the default of nsq_to_file's -sync-interval.
	syncInterval = 30 * time.Second
)

// judgeFlow returns the first broken step between a channel on one nsqd and its consumers, or CauseNone. It also
// returns the consumer that shows the fault best, if there is one.
func judgeFlow(f nsqdFlow) (Cause, consumerFlow) {
	if f.After.Paused {
		return CauseChannelPaused, consumerFlow{}
	}
	if len(f.Consumers) == 0 {
		return CauseNoConsumer, consumerFlow{}
	}
	if cause, consumer := judgeFailures(f); cause != CauseNone {
		return cause, consumer
	}
	all := func(holds func(consumerFlow) bool) bool {
		return !slices.ContainsFunc(f.Consumers, func(c consumerFlow) bool { return !holds(c) })
	}
	isNew := func(c consumerFlow) bool { return c.Before.RemoteAddress == "" }
	isUnsampled := func(c consumerFlow) bool { return c.SampleRate == 0 }
	idle, cause := f.Finished == 0, CauseNone
	switch {
	case idle && f.Disconnected > 0 && all(isNew) && f.After.Depth+f.After.InFlight > 0:
		cause = CauseConsumerReconnecting
	case idle && all(isUnready):
		return CauseConsumerNotReady, consumerWithMost(f, func(c consumerFlow) int64 { return c.Requeued })
	case all(isUnsampled) && dropped(f) > max(noise, f.Arrived/10, f.Finished/10):
		cause = CauseMessagesDropped
	case idle && (f.After.Depth > 0 || f.Before.InFlight > 0 && f.After.InFlight > 0):
		cause = CauseNoProgress
	case f.Before.Miscounted || f.After.Miscounted: // Lower bounds do not show whether the queue shrinks.
	case f.After.Depth >= f.Before.Depth && f.After.Depth > max(noise, f.Finished):
		// A queue that the consumers can clear within one interval is only a burst.
		cause = CauseBacklogGrowing
	}
	return cause, f.Consumers[0]
}

// judgeFailures detects consumers that let messages time out, or requeue them, instead of finishing them.
func judgeFailures(f nsqdFlow) (Cause, consumerFlow) {
	// A message times out after a minute by default, and a consumer that requeues one backs off, so two samples
	// rarely differ. The totals of a connection that has stopped finishing messages still show the fault.
	for _, c := range f.Consumers {
		timeoutsExceedFinishes := c.TimedOut > c.Finished && c.InFlight > 0
		isTimingOut := c.RecentTimeouts > 0 || timeoutsExceedFinishes
		switch stopped := c.Finished == c.Before.Finished; {
		case stopped && isTimingOut, keepsTimingOut(c):
			return CauseMessagesTimeOut, c
		case stopped && f.Finished == 0 && c.Requeued > c.Finished &&
			(f.After.Depth > 0 || f.After.Unread() > 0 && c.Requeued >= minFailures):
			return CauseMessagesRequeued, c
		}
	}
	significant := func(failures int64) bool {
		return failures > f.Finished && (failures >= minFailures || f.Finished == 0 && f.Before.Depth > 0)
	}
	switch {
	case significant(f.TimedOut) && f.TimedOut >= f.Requeued && ownTimeouts(f) > 0:
		return CauseMessagesTimeOut, consumerWithMost(f, recentTimeouts)
	case significant(f.Requeued):
		return CauseMessagesRequeued, consumerWithMost(f, func(c consumerFlow) int64 {
			return c.Requeued - c.Before.Requeued
		})
	}
	return CauseNone, consumerFlow{}
}

// mostlyTimeOut reports whether more than half of the messages time out. Timeouts need not exceed finishes even if
// every message has one, because the late FIN for its first delivery finishes the second.
func mostlyTimeOut(timedOut, finished int64) bool {
	return timedOut >= minFailures && 2*timedOut > finished
}

// keepsTimingOut reports whether most messages of a busy connection have timed out since it was opened, and the samples
// show no recovery. One finish is no recovery, because its timeout may precede the first sample.
func keepsTimingOut(c consumerFlow) bool {
	return mostlyTimeOut(c.TimedOut, c.Finished) && c.Before.InFlight+c.InFlight+c.RecentTimeouts > 0 &&
		c.Finished-c.Before.Finished <= 2*c.RecentTimeouts+1
}

func recentTimeouts(c consumerFlow) int64 { return c.RecentTimeouts }

// ownTimeouts counts the timeouts of the connected consumers. The messages of a consumer that has disconnected time out
// later, which is no fault of the others.
func ownTimeouts(f nsqdFlow) (n int64) {
	for _, c := range f.Consumers {
		n += c.RecentTimeouts
	}
	return min(n, f.TimedOut) // The count of a connection is inferred, and can be off by a few.
}

// consumerWithMost returns the first connection with the highest count. The channel must have one.
func consumerWithMost(f nsqdFlow, count func(consumerFlow) int64) consumerFlow {
	return slices.MaxFunc(f.Consumers, func(a, b consumerFlow) int { return cmp.Compare(count(a), count(b)) })
}

// isUnready reports whether a connection had RDY 0 in both samples.
func isUnready(c consumerFlow) bool { return c.Ready == 0 && c.Before.Ready == 0 }

// isHolding reports whether a connection had messages in both samples, and responded to none in between.
func isHolding(c consumerFlow) bool {
	return c.Before.InFlight > 0 && c.InFlight > 0 && c.Finished == c.Before.Finished && c.Requeued == c.Before.Requeued
}

// awaitsSync reports whether only nsq_to_file consumes a channel, and looks as it does between two syncs: it has taken
// all messages, has capacity for more, and has let none time out. Any other consumer that looks like this may hang.
func awaitsSync(f nsqdFlow, interval time.Duration) bool {
	return interval <= syncInterval && f.After.Depth == 0 && len(f.Consumers) > 0 &&
		!slices.ContainsFunc(f.Consumers, func(c consumerFlow) bool {
			return programOf(c.Client) != "nsq_to_file" || c.InFlight >= c.Ready || c.TimedOut > 0
		})
}

// dropped returns the number of messages that left a channel without being finished.
func dropped(f nsqdFlow) int64 { return max(0, f.removed()-f.Finished) }

// Inconclusive reports whether two samples of an nsqd show something that may only be bad timing, such as a burst
// just before the second. The caller should then take one more sample, and pass the last two to Diagnose.
func Inconclusive(first, last nsqstats.Stats, channel string) bool {
	if first.StartTime != last.StartTime {
		return true
	}
	before := first.ByName()
	for _, topic := range last.Topics {
		if topic.Paused && !before[topic.Name].Paused { // A repair pauses a topic for some milliseconds.
			return true
		}
		for _, c := range topic.Channels {
			if channel != "" && c.Name != channel {
				continue
			}
			earlier, _ := before[topic.Name].Channel(c.Name)
			switch cause, _ := judgeFlow(flowBetween(earlier, c)); cause {
			case CauseNoProgress, CauseBacklogGrowing, CauseConsumerReconnecting, CauseMessagesDropped:
				return true
			case CauseNoConsumer, CauseConsumerNotReady:
				if len(earlier.Clients) != len(c.Clients) {
					return true
				}
			}
		}
	}
	return false
}
