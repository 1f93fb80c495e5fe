package nsqstats

// Flow is what happened to a channel between two samples of one nsqd process.
type Flow struct {
	Before, After Channel
	Arrived       int64
	Finished      int64
	Requeued      int64
	TimedOut      int64
	Consumers     []ConsumerFlow // the connections of the second sample
	Disconnected  int            // the number of connections that only the first sample has
}

// ConsumerFlow is a connection in the second sample, with its state in the first.
type ConsumerFlow struct {
	Client
	Before Client // Before is the zero value if the connection is new.
}

// FlowBetween compares two samples of a channel. If the channel was created between them, before is the zero value.
func FlowBetween(before, after Channel) Flow {
	if after.Messages < before.Messages { // The channel was deleted and created again.
		before = Channel{}
	}
	f := Flow{
		Before: before, After: after, Arrived: after.Messages - before.Messages,
		Requeued: after.Requeued - before.Requeued, TimedOut: after.TimedOut - before.TimedOut,
	}
	type connection struct {
		address string
		since   int64
	}
	earlier := map[connection]Client{}
	for _, c := range before.Clients {
		earlier[connection{c.RemoteAddress, c.ConnectedAt}] = c
	}
	for _, c := range after.Clients {
		key := connection{c.RemoteAddress, c.ConnectedAt}
		f.Consumers = append(f.Consumers, ConsumerFlow{Client: c, Before: earlier[key]})
		f.Finished += c.Finished - earlier[key].Finished
		delete(earlier, key)
	}
	// nsqd counts finished messages only per connection, so the count of a closed one has to be inferred.
	if f.Disconnected = len(earlier); f.Disconnected > 0 {
		f.Finished = max(f.Finished, f.Removed())
	}
	return f
}

// Removed returns the number of messages that left the channel, whether they were finished or discarded. It can be
// off by a few, because nsqd does not read its counters atomically.
func (f Flow) Removed() int64 { return f.Arrived + f.Before.Unread() - f.After.Unread() }
