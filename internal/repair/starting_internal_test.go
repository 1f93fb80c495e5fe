package repair

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

func TestEarlierBacklogIsToldFromRequestsInProgress(t *testing.T) {
	onDisk := func(counted, uncounted int) nsqstats.Topic {
		depth := int64(counted + uncounted)
		return nsqstats.Topic{Depth: depth, OnDisk: depth, Messages: uint64(counted)}
	}
	always := func(topic nsqstats.Topic) func(int) nsqstats.Topic { return func(int) nsqstats.Topic { return topic } }
	for name, tt := range map[string]struct {
		read func(n int) nsqstats.Topic
		want error
	}{
		"in memory":            {always(nsqstats.Topic{Depth: 50, Messages: 50}), nil},
		"not counted yet":      {always(nsqstats.Topic{Depth: 50}), nil},
		"memory queue is full": {always(nsqstats.Topic{Depth: 15_000, OnDisk: 5000, Messages: 15_000}), nil},
		"a request ends":       {func(n int) nsqstats.Topic { return onDisk(100*n, max(0, 60-30*n)) }, nil},

		"only earlier messages": {always(onDisk(0, 50)), errDeclined},
		"far more new messages": {always(nsqstats.Topic{Depth: 15_001, OnDisk: 5001, Messages: 15_000}), errDeclined},
		"a steady publisher":    {func(n int) nsqstats.Topic { return onDisk(9000+99*n, 50+n%2) }, errDeclined},
		"larger batches":        {func(n int) nsqstats.Topic { return onDisk(2000*n, 3+700*(n%3)) }, errDeclined},
		"a late count":          {func(n int) nsqstats.Topic { return onDisk(2000*n, 50-200*(n%2)) }, errDeclined},
		"a reader takes them":   {func(n int) nsqstats.Topic { return onDisk(0, max(0, 50-50*n)) }, errDeclined},
		"after a crash": {
			always(nsqstats.Topic{Depth: 1, OnDisk: 1, Messages: 1, Miscounted: true}), errDeclined,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			reads := 0
			err := checkBacklog(t.Context(), tt.read(0), func() (nsqstats.Topic, error) {
				reads++
				return tt.read(reads), nil
			})
			if !errors.Is(err, tt.want) {
				t.Errorf("%s: got %v, want %v", name, err, tt.want)
			}
		})
	}
}
