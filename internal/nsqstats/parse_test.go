package nsqstats_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

const valid = `{"start_time":1,"topics":[{"topic_name":"t","depth":1,"message_count":9,"channels":[
	{"channel_name":"c","depth":2,"in_flight_count":3,"deferred_count":4}]}]}`

// invalid returns responses that a lenient decoder would read as holding fewer messages.
func invalid() []string {
	bodies := []string{"", "{}", "null", `{"status_code":200,"data":` + valid + `}`, `{"start_time":1,"topics":[null]}`}
	for _, key := range regexp.MustCompile(`\w+":`).FindAllStringIndex(valid, -1) {
		bodies = append(bodies, valid[:key[0]]+"renamed_"+valid[key[0]:])
	}
	for _, count := range []string{"null", `"2"`, "9223372036854775807", "-9223372036854775807"} {
		bodies = append(bodies, strings.Replace(valid, "2", count, 1))
	}
	return append(bodies, strings.Replace(valid, "3", "-3", 1), strings.Replace(valid, "4", "-4", 1))
}

func TestParseRejectsIncompleteResponses(t *testing.T) {
	t.Parallel()
	for _, body := range invalid() {
		if s, err := nsqstats.Parse([]byte(body), ""); err == nil {
			t.Errorf("%s was read as %+v", body, s)
		}
	}
}

func TestParseKeepsOnlyRequestedTopic(t *testing.T) {
	t.Parallel()
	for topic, want := range map[string]int64{"": 10, "t": 10, "other": 0} {
		if s, err := nsqstats.Parse([]byte(valid), topic); err != nil || s.Unread() != want {
			t.Errorf("topic %q: %+v, %v", topic, s, err)
		}
	}
}

func TestParseTurnsNegativeDepthIntoLowerBound(t *testing.T) {
	t.Parallel()
	const format = `{"start_time":1,"topics":[{"topic_name":"t",%s,"message_count":0,"channels":[
		{"channel_name":"c",%s,"in_flight_count":%d,"deferred_count":0}]}]}`
	const empty = `"depth":0,"backend_depth":0`
	for name, tt := range map[string]struct {
		topic, channel string
		inFlight       int
		want           string
	}{
		"exact":                         {empty, `"depth":7,"backend_depth":2`, 5, "12 messages"},
		"channel":                       {empty, `"depth":-5,"backend_depth":-5`, 0, "at least 1 message"},
		"topic":                         {`"depth":-5,"backend_depth":-5`, empty, 0, "at least 1 message"},
		"without the part on disk":      {empty, `"depth":-1`, 0, "at least 1 message"},
		"as many in flight":             {empty, `"depth":-5,"backend_depth":-5`, 5, "at least 6 messages"},
		"as many in the topic":          {`"depth":5`, `"depth":-5,"backend_depth":-5`, 0, "at least 6 messages"},
		"as many in memory":             {empty, `"depth":0,"backend_depth":-5`, 0, "at least 6 messages"},
		"more in the memory of a topic": {`"depth":3,"backend_depth":-5`, empty, 0, "at least 9 messages"},
	} {
		s, err := nsqstats.Parse(fmt.Appendf(nil, format, tt.topic, tt.channel, tt.inFlight), "")
		if got := s.Backlog("").Messages(); err != nil || got != tt.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, tt.want)
		}
	}
}

// No accepted response may have a total that is below the count of one of its queues.
func FuzzParse(f *testing.F) {
	for _, body := range append(invalid(), valid, strings.Replace(valid, "2", "-8", 1)) {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		s, _ := nsqstats.Parse(body, "")
		largest := int64(0)
		for _, topic := range s.Topics {
			largest = max(largest, topic.Depth)
		}
		for _, c := range s.Channels("") {
			largest = max(largest, c.Depth, c.InFlight, c.Deferred)
		}
		if s.Unread() < largest {
			t.Errorf("%d unread in %+v", s.Unread(), s)
		}
	})
}
