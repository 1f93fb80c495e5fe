package why_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/nsqstats"
)

// When a channel is emptied, its consumers' messages in flight vanish without a finish or a timeout.
func TestWhyDoesNotTakeEmptiedMessagesForTimeouts(t *testing.T) {
	t.Parallel()
	const emptied = 20
	for name, test := range map[string]struct {
		userAgent       string
		channelTimeouts int64
		want            string
	}{
		"nsq_to_file between two syncs":   {"nsq_to_file/1.3.0", 0, ""},
		"a channel with one old timeout":  {"go-nsq/1.1.0", 1, "no_progress"},
		"timeouts that the channel shows": {"go-nsq/1.1.0", emptied, "messages_time_out"},
	} {
		c := nsqstats.Channel{Messages: 50, InFlight: 20, TimedOut: test.channelTimeouts, Clients: []nsqstats.Client{{
			RemoteAddress: "10.0.0.1:1", UserAgent: test.userAgent, Ready: 200,
			InFlight: 20, Finished: 10, Delivered: 30 + emptied,
		}}}
		d := why.Diagnose(why.Evidence{Interval: time.Second, NSQDs: []why.NSQD{sampled("a:1", c, c)}})
		if got := causesOf(d); got != test.want {
			t.Errorf("%s: got %q, want %q: %s", name, got, test.want, d.Verdict)
		}
	}
}
