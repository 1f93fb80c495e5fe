package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// away is how long an nsqd is down, so that all have seen it go.
const away = time.Second

// returns measures how long a real nsqd needs, when it restarts, until every server returns it for
// all its topics. nsqd's own start is part of that.
func (b *Bench) returns(ctx context.Context) error {
	s := b.Run.Sizes
	return errors.Join(b.returnsWith(ctx, s.ReturnTopics, s.ReturnChannels), b.returnsWith(ctx, s.ReturnMany, 1))
}

func (b *Bench) returnsWith(ctx context.Context, topics, channels int) error {
	workload := report.ReturnWorkload(topics, channels)
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ3, 3)
		if err != nil {
			return err
		}
		nsqds := map[*target.Target]*supervisor.Process{}
		for _, t := range targets {
			nsqd, err := f.NSQD(ctx, t, topics, channels)
			if err != nil {
				return err
			}
			nsqds[t] = nsqd.Process
			if err := errors.Join(knows(ctx, t, 1, topics), declaresNothing(ctx, nsqds[t])); err != nil {
				return err
			}
		}
		for range b.Run.Sizes.Rounds {
			for _, t := range targets {
				if err := b.restart(ctx, workload, t, nsqds[t], topics); err != nil {
					return fmt.Errorf("%s, %s: %w", workload, t.Name, err)
				}
			}
			slices.Reverse(targets)
		}
		b.logf("%s", workload)
		return nil
	})
}

func (b *Bench) restart(ctx context.Context, workload string, t *target.Target, nsqd *supervisor.Process, topics int) error {
	before, err := committed(ctx, t)
	if err != nil {
		return err
	}
	asking, stop := context.WithCancel(ctx)
	longest := make(chan time.Duration)
	go func() { longest <- longestLookup(asking, t) }()
	took, err := func() (time.Duration, error) {
		if err := errors.Join(nsqd.Stop(declaredWithin), pause(ctx, away)); err != nil {
			return 0, err
		}
		began := time.Now()
		err := errors.Join(nsqd.Start(), knows(ctx, t, 1, topics))
		return time.Since(began), err
	}()
	stop()
	waited := <-longest
	if err != nil {
		return err
	}
	after, err := committed(ctx, t)
	for metric, value := range map[string]float64{
		report.Seconds: took.Seconds(), report.Entries: after - before, report.Longest: float64(waited.Milliseconds()),
	} {
		b.Run.Add(report.Key{Workload: workload, System: t.Name, Metric: metric}, value)
	}
	return errors.Join(err, declaresNothing(ctx, nsqd))
}

// longestLookup asks all servers for a topic in turn until ctx ends, and returns how long the slowest took.
func longestLookup(ctx context.Context, t *target.Target) (longest time.Duration) {
	for i := 0; ctx.Err() == nil; i++ {
		began := time.Now()
		_, _, err := supervisor.Get(ctx, "http://"+t.Nodes[i%len(t.Nodes)].HTTP+"/lookup?topic=t0")
		if err == nil {
			longest = max(longest, time.Since(began))
		}
		_ = pause(ctx, 5*time.Millisecond)
	}
	return longest
}

// declaredWithin is far above what an nsqd needs to start with topics that are all new, or to stop.
const declaredWithin = 5 * time.Minute

// declaresNothing waits until nsqd has no more to say to lookupds: it declares all again after its start,
// and when it is stopped meanwhile it withdraws the rest.
func declaresNothing(ctx context.Context, nsqd *supervisor.Process) error {
	for before := ""; before != nsqd.LogTail(); {
		before = nsqd.LogTail()
		if err := pause(ctx, 3*time.Second); err != nil {
			return err
		}
	}
	return nil
}

// knows waits until every server returns so many nsqds, each with so many topics.
func knows(ctx context.Context, t *target.Target, nsqds, topics int) error {
	ctx, cancel := context.WithTimeout(ctx, declaredWithin)
	defer cancel()
	for _, n := range t.Nodes {
		err := supervisor.Poll(ctx, func(ctx context.Context) error {
			_, body, err := supervisor.Get(ctx, "http://"+n.HTTP+"/nodes")
			if err != nil {
				return err
			}
			type producer struct{ Topics []string }
			var nodes struct{ Producers []producer }
			if err := json.Unmarshal(body, &nodes); err != nil {
				return err
			}
			incomplete := func(p producer) bool { return len(p.Topics) != topics }
			if len(nodes.Producers) != nsqds || slices.ContainsFunc(nodes.Producers, incomplete) {
				return fmt.Errorf("%s does not list %d nsqds with %d topics each yet", n.HTTP, nsqds, topics)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
