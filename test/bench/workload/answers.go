package workload

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// largeAnswers are all that grow with the registry.
var largeAnswers = []string{
	"/debug", "/nodes", "/topics", "/v1/nsqds", "/v1/nsqds?zone=z", "/v1/topics?state=none", "/v1/producers?state=orphan",
	"/v1/prometheus/nsqds", "/v1/snapshot", "/v1/status", "/metrics",
}

const askersOfEach = 2

// answers asks the leader of a huge registry for everything at once, and looks whether it
// still leads afterwards.
func (b *Bench) answers(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		var c clients
		defer c.close()
		asker, err := c.start(ctx, load.Job{})
		if err != nil {
			return err
		}
		many, err := b.registry(ctx, f, &c, b.Run.Sizes.Many, b.Run.Sizes.HugeProducers)
		if err != nil {
			return err
		}
		if err := many.grow(ctx, asker, b.Run.Sizes.Many); err != nil {
			return err
		}
		t := many.target
		if err := t.Settle(ctx); err != nil {
			return err
		}
		leader := t.Nodes[0]
		before, err := leader.Metric(ctx, leaderChanges)
		if err != nil {
			return err
		}
		var all sync.WaitGroup
		for _, path := range largeAnswers {
			for range askersOfEach {
				all.Go(func() { b.askLarge(ctx, leader.HTTP, path) })
			}
		}
		all.Wait()
		after, err := leader.Metric(ctx, leaderChanges)
		if err != nil {
			return err
		}
		b.Run.Add(report.Key{Workload: report.Answers, System: report.Lookupd + report.Leader, Metric: report.LeaderChanges}, after-before)
		peak, err := leader.Memory("VmHWM")
		b.Run.Add(report.Key{Workload: report.Answers, System: report.Lookupd + report.Leader, Metric: report.MB}, float64(peak)/1e6)
		b.logf("%s", report.Answers)
		return err
	})
}

const leaderChanges = "lookupd_raft_leader_changes_total"

// askLarge reads a whole answer and notes how long that took. Who asks too much at once gets 503.
func (b *Bench) askLarge(ctx context.Context, address, path string) {
	began := time.Now()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		b.logf("%s: %v", path, err)
		return
	}
	client := http.DefaultClient
	if path == api.PathSnapshot || path == api.PathStatus { // Others get no backup, and a cached status.
		client = testutil.Operator
	}
	response, err := client.Do(request)
	if err != nil {
		b.logf("%s: %v", path, err)
		return
	}
	defer response.Body.Close()
	size, err := io.Copy(io.Discard, response.Body)
	b.logf("%s: %s, %.1f MB in %.1f s%s", path, response.Status, float64(size)/1e6, time.Since(began).Seconds(), errorText(err))
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return fmt.Sprintf(", then %v", err)
}
