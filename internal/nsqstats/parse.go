package nsqstats

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

const (
	// maxDepth is far above any real queue, and low enough that sums cannot overflow.
	maxDepth = 1 << 40
	// missing is the value of a count that the response lacks.
	missing = math.MinInt64
)

// Parse decodes and validates a response of /stats, so that a missing count never reads as zero. If topic
// is not empty, it drops all other topics: nsqd 0.3.8 returns those when it lacks the requested one.
func Parse(body []byte, topic string) (Stats, error) {
	var s Stats
	if err := Decode(body, &s, "topics", "start_time"); err != nil {
		return Stats{}, err
	}
	s.Topics = slices.DeleteFunc(s.Topics, func(t Topic) bool { return topic != "" && t.Name != topic })
	return s, nil
}

// Decode is json.Unmarshal for an object that must have certain keys. Their values may be null, which NSQ
// sends for an empty list.
func Decode(body []byte, into any, required ...string) error {
	if err := json.Unmarshal(body, into); err != nil || len(required) == 0 {
		return err
	}
	var keys map[string]json.RawMessage
	if err := json.Unmarshal(body, &keys); err != nil {
		return err
	}
	for _, key := range required {
		if _, ok := keys[key]; !ok {
			return fmt.Errorf("the response has no %q", key)
		}
	}
	return nil
}

// UnmarshalJSON rejects a topic without a name, counts or a list of channels, and corrects a negative depth.
func (t *Topic) UnmarshalJSON(body []byte) error {
	type plain Topic
	*t = Topic{Depth: missing}
	if err := Decode(body, (*plain)(t), "message_count", "channels"); err != nil {
		return err
	}
	if !registry.ValidName(t.Name) || !areDepths(t.Depth, t.OnDisk) {
		return fmt.Errorf("topic %.80q has no valid name and message counts", t.Name)
	}
	t.Depth, t.OnDisk, t.Miscounted = correctDepth(t.Depth, t.OnDisk)
	return nil
}

// UnmarshalJSON rejects a channel without a name or counts, and corrects a negative depth.
func (c *Channel) UnmarshalJSON(body []byte) error {
	type plain Channel
	*c = Channel{Depth: missing, InFlight: missing, Deferred: missing}
	if err := json.Unmarshal(body, (*plain)(c)); err != nil {
		return err
	}
	if !registry.ValidName(c.Name) || !areDepths(c.Depth, c.OnDisk, c.InFlight, c.Deferred) ||
		c.InFlight < 0 || c.Deferred < 0 { // nsqd counts these two in memory, so a crash cannot falsify them.
		return fmt.Errorf("channel %.80q has no valid name and message counts", c.Name)
	}
	c.Depth, c.OnDisk, c.Miscounted = correctDepth(c.Depth, c.OnDisk)
	return nil
}

// areDepths reports whether all counts are present and plausible.
func areDepths(counts ...int64) bool {
	return slices.Min(counts) >= -maxDepth && slices.Max(counts) <= maxDepth
}

// correctDepth takes the depth of a queue and its part on disk, and returns lower bounds if one of them is negative.
//
// nsqd adds the messages in memory to the part on disk, so a depth of 0 or more can conceal a negative part. At least
// one message is then left on disk, because nsqd resets that part to 0 when it has read the last one.
func correctDepth(depth, onDisk int64) (minDepth, minOnDisk int64, miscounted bool) {
	if depth >= 0 && onDisk >= 0 {
		return depth, onDisk, false
	}
	inMemory := max(0, depth-onDisk)
	return inMemory + 1, 1, true
}
