package why

import (
	"strings"

	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/text"
)

// nsqdFlow is what happened to a channel between two samples of one nsqd process.
type nsqdFlow struct {
	Before, After nsqstats.Channel
	Arrived       int64
	Finished      int64
	Requeued      int64
	TimedOut      int64
	Consumers     []consumerFlow // the connections of the second sample
	Disconnected  int            // the number of connections that only the first sample has
}

// consumerFlow is a connection in the second sample, with its state in the first.
type consumerFlow struct {
	nsqstats.Client
	Before nsqstats.Client // Before is the zero value if the connection is new.
	// TimedOut counts the messages that timed out since the connection was opened, and RecentTimeouts those between the
	// samples. nsqd counts timeouts only per channel, so both are inferred, and limited to the channel's counts.
	TimedOut, RecentTimeouts int64
}

// flowBetween compares two samples of a channel. If the channel was created between them, before is the zero value.
func flowBetween(before, after nsqstats.Channel) nsqdFlow {
	if after.Messages < before.Messages { // The channel was deleted and created again.
		before = nsqstats.Channel{}
	}
	f := nsqdFlow{
		Before: before, After: after, Arrived: after.Messages - before.Messages,
		Requeued: after.Requeued - before.Requeued, TimedOut: after.TimedOut - before.TimedOut,
	}
	type connection struct {
		address string
		since   int64
	}
	earlier := map[connection]nsqstats.Client{}
	for _, c := range before.Clients {
		earlier[connection{c.RemoteAddress, c.ConnectedAt}] = c
	}
	for _, c := range after.Clients {
		key := connection{c.RemoteAddress, c.ConnectedAt}
		f.Consumers = append(f.Consumers, consumerFlow{
			Client: c, Before: earlier[key], TimedOut: min(unaccounted(c), after.TimedOut),
			RecentTimeouts: max(0, min(unaccounted(c)-unaccounted(earlier[key]), f.TimedOut)),
		})
		f.Finished += c.Finished - earlier[key].Finished
		delete(earlier, key)
	}
	// nsqd counts finished messages only per connection, so the count of a closed one has to be inferred.
	if f.Disconnected = len(earlier); f.Disconnected > 0 {
		f.Finished = max(f.Finished, f.removed())
	}
	return f
}

// removed returns the number of messages that left the channel, whether they were finished or discarded. It can be
// off by a few, because nsqd does not read its counters atomically. It is 0 if a depth is unknown.
func (f nsqdFlow) removed() int64 {
	if f.Before.Miscounted || f.After.Miscounted {
		return 0
	}
	return f.Arrived + f.Before.Unread() - f.After.Unread()
}

// unaccounted returns the number of messages that a consumer received and neither holds nor responded to. They have
// timed out, or were in flight when the channel was emptied.
func unaccounted(c nsqstats.Client) int64 {
	return max(0, c.Delivered-c.Finished-c.Requeued-c.InFlight)
}

// programOf returns the first product name of a client's user agent, without its version.
func programOf(c nsqstats.Client) string {
	name, _, _ := strings.Cut(c.UserAgent, "/")
	return text.OneLine(name)
}
