package why_test

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/nsqstats"
)

func TestWhyPresentsMiscountedBacklogAsLowerBound(t *testing.T) {
	t.Parallel()
	exact, miscounted := nsqstats.Channel{Depth: 7}, nsqstats.Channel{Depth: 1, Miscounted: true}
	d := why.Diagnose(why.Evidence{
		NSQDs: []why.NSQD{sampled("a:1", miscounted, miscounted), sampled("b:1", exact, exact)},
	})
	if !strings.Contains(d.Verdict, "at least 8 messages wait") || !d.Findings[0].IsLowerBound ||
		!d.Channels[0].IsLowerBound || !d.NSQDs[0].IsLowerBound || d.NSQDs[1].IsLowerBound {
		t.Errorf("%+v", d)
	}
}

// The lower bound does not change while messages are written to the disk or read from it.
func TestWhyInfersNoTrendFromMiscountedDepth(t *testing.T) {
	t.Parallel()
	first, last := consumed(101, 10), consumed(101, 20)
	first.Miscounted, last.Miscounted = true, true
	last.Messages += 40
	d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{sampled("a:1", first, last)}})
	if got := causesOf(d); got != "" {
		t.Errorf("got %s:\n%s", got, d.Verdict)
	}
}
