package nsqstats

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/lookupd/lookupd/registry"
)

// maxDepth is far above any real queue, and low enough that sums cannot overflow.
const maxDepth = 1 << 40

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

// UnmarshalJSON rejects a topic without a name, counts or a list of channels.
func (t *Topic) UnmarshalJSON(body []byte) error {
	type plain Topic
	*t = Topic{Depth: -1}
	if err := Decode(body, (*plain)(t), "message_count", "channels"); err != nil {
		return err
	}
	return validate("topic", t.Name, t.Depth)
}

// UnmarshalJSON rejects a channel without a name or counts.
func (c *Channel) UnmarshalJSON(body []byte) error {
	type plain Channel
	*c = Channel{Depth: -1, InFlight: -1, Deferred: -1}
	if err := json.Unmarshal(body, (*plain)(c)); err != nil {
		return err
	}
	return validate("channel", c.Name, c.Depth, c.InFlight, c.Deferred)
}

// validate checks a name and its message counts. A count that the response lacked is still -1.
func validate(kind, name string, counts ...int64) error {
	if !registry.ValidName(name) || slices.Min(counts) < 0 || slices.Max(counts) > maxDepth {
		return fmt.Errorf("%s %.80q has no valid name and message counts", kind, name)
	}
	return nil
}
