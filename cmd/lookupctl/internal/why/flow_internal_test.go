package why

import (
	"testing"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

func TestJudgeFlowIgnoresNoise(t *testing.T) {
	for name, tt := range map[string]struct {
		channel                     string
		arrived, finished, requeued int64
		want                        Cause
	}{
		"an ephemeral channel drops nothing": {"c#ephemeral", 100, 100, 0, CauseNone},
		"an ephemeral channel drops half":    {"c#ephemeral", 100, 50, 0, CauseMessagesDropped},
		"a durable channel is emptied":       {"c", 100, 50, 0, CauseMessagesDropped},
		"the counters are read apart":        {"c", 10000, 9900, 0, CauseNone},
		"two retries of one message":         {"c", 1, 1, 2, CauseNone},
		"many retries of one message":        {"c", 1, 1, 20, CauseMessagesRequeued},
	} {
		consumer := nsqstats.Client{RemoteAddress: "a:1", Ready: 1}
		before := nsqstats.Channel{Name: tt.channel, Clients: []nsqstats.Client{consumer}}
		consumer.Finished, consumer.Requeued = tt.finished, tt.requeued
		after := nsqstats.Channel{
			Name: tt.channel, Messages: tt.arrived, Requeued: tt.requeued, Clients: []nsqstats.Client{consumer},
		}
		if got, _ := judgeFlow(flowBetween(before, after)); got != tt.want {
			t.Errorf("%s: the cause is %q, want %q", name, got, tt.want)
		}
	}
}
