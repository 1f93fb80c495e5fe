package why

import (
	"testing"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

func TestFlowInfersFinishedMessagesOnlyForAClosedConnection(t *testing.T) {
	before := nsqstats.Channel{Clients: []nsqstats.Client{{RemoteAddress: "a:1"}}}
	for name, tt := range map[string]struct {
		after    []nsqstats.Client
		finished int64
	}{
		"the consumer has left":         {nil, 100},
		"the channel dropped the other": {[]nsqstats.Client{{RemoteAddress: "a:1", Finished: 40}}, 40},
	} {
		flow := flowBetween(before, nsqstats.Channel{Messages: 100, Clients: tt.after})
		if flow.Finished != tt.finished {
			t.Errorf("%s: %d of 100 messages count as finished, want %d", name, flow.Finished, tt.finished)
		}
	}
}
