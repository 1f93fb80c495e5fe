package nsqstats

import "github.com/lookupd/lookupd/internal/text"

// Count is a number of messages. It is never negative.
type Count struct {
	N int64
	// IsLowerBound is true if an unknown number of further messages wait in a queue that nsqd has miscounted.
	IsLowerBound bool
}

// Plus returns the sum of two counts.
func (c Count) Plus(other Count) Count {
	return Count{N: c.N + other.N, IsLowerBound: c.IsLowerBound || other.IsLowerBound}
}

// Messages returns "6 messages" or "at least 6 messages".
func (c Count) Messages() string {
	if c.IsLowerBound {
		return "at least " + text.Plural(c.N, "message")
	}
	return text.Plural(c.N, "message")
}
