package repair

import (
	"testing"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

func TestHasEarlierBacklog(t *testing.T) {
	for name, tt := range map[string]struct {
		topic nsqstats.Topic
		want  bool
	}{
		"in memory":                     {nsqstats.Topic{Depth: 50, Messages: 50}, false},
		"first request not counted yet": {nsqstats.Topic{Depth: 50}, false},
		"memory queue is full":          {nsqstats.Topic{Depth: 15_000, OnDisk: 5000, Messages: 15_000}, false},
		"a request is being written":    {nsqstats.Topic{Depth: 560, OnDisk: 560, Messages: 500}, false},
		"only earlier messages":         {nsqstats.Topic{Depth: 50, OnDisk: 50}, true},
		"far more new messages":         {nsqstats.Topic{Depth: 5001, OnDisk: 1, Messages: 5000}, true},
		"no memory queue":               {nsqstats.Topic{Depth: 500, OnDisk: 500, Messages: 100}, true},
		"after a crash":                 {nsqstats.Topic{Depth: 1, OnDisk: 1, Messages: 9, Miscounted: true}, true},
	} {
		if got := hasEarlierBacklog(tt.topic); got != tt.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
