package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// contender is a system in one workload.
type contender struct {
	system string
	target *target.Target
	// sample makes one round's load.
	sample func(ctx context.Context) (load.Result, error)
	// entries also notes what the raft log grew by.
	entries bool
}

// contest measures all contenders in each round and notes the rates and times.
func (b *Bench) contest(ctx context.Context, name string, contenders ...contender) error {
	for _, c := range contenders {
		if err := c.target.Settle(ctx); err != nil {
			return err
		}
	}
	failed := map[string]load.Result{}
	for range b.Run.Sizes.Rounds {
		for _, c := range contenders {
			if err := ctx.Err(); err != nil {
				return err
			}
			r, err := b.sample(ctx, name, c)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", name, c.system, err)
			}
			if r.Failed > 0 {
				r.Failed += failed[c.system].Failed
				failed[c.system] = r
			}
		}
		slices.Reverse(contenders) // so that nobody is always behind the same one
	}
	for system, r := range failed {
		b.note(fmt.Sprintf("%s, %s: %d operations failed, such as: %s", name, system, r.Failed, r.FirstError))
	}
	b.logf("%s", name)
	return nil
}

func (b *Bench) sample(ctx context.Context, name string, c contender) (load.Result, error) {
	note := func(metric string, value float64) {
		b.Run.Add(report.Key{Workload: name, System: c.system, Metric: metric}, value)
	}
	var logBefore float64
	if c.entries {
		var err error
		if logBefore, err = committed(ctx, c.target); err != nil {
			return load.Result{}, err
		}
	}
	used := c.target.Usage()
	r, err := c.sample(ctx)
	if err != nil {
		return r, err
	}
	used = c.target.Usage() - used
	note(report.Rate, r.Rate())
	note(report.P50, microseconds(r.P50))
	note(report.P99, microseconds(r.P99))
	if r.All > 0 {
		note(report.CPU, microseconds(used)/float64(r.All))
	}
	if r.Failed > 0 {
		note(report.Failed, float64(r.Failed))
	}
	if c.entries {
		logAfter, err := committed(ctx, c.target)
		if err != nil {
			return r, err
		}
		note(report.Entries, logAfter-logBefore)
	}
	return r, nil
}

// committed returns the commit index of a lookupd's leader, 0 of others. The
// applied index may lag behind what is answered.
func committed(ctx context.Context, t *target.Target) (float64, error) {
	if t.Nodes[0].Peer == nil {
		return 0, nil
	}
	return t.Nodes[0].Metric(ctx, "lookupd_raft_commit_index")
}

func microseconds(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// clients is load processes that end together.
type clients struct {
	mu        sync.Mutex
	processes []*load.Process
}

// start starts a load process and has its first job done, of which nothing may
// fail.
func (c *clients) start(ctx context.Context, first load.Job) (*load.Process, error) {
	p, err := load.Start(ctx)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	c.processes = append(c.processes, p)
	c.mu.Unlock()
	if first != (load.Job{}) {
		_, err = p.Must(first)
	}
	return p, err
}

// startLowPriority starts a load process that gets only the CPU time that servers and other clients leave.
func (c *clients) startLowPriority(ctx context.Context) (*load.Process, error) {
	p, err := c.start(ctx, load.Job{})
	if err != nil {
		return nil, err
	}
	return p, target.LowerPriority(p.PID())
}

// usage returns the processor time that the load processes have used.
func (c *clients) usage() (sum time.Duration) {
	for _, p := range c.processes {
		sum += target.CPUTime(p.PID())
	}
	return sum
}

func (c *clients) close() {
	for _, p := range c.processes {
		_ = p.Close() // what a job missed, it has told
	}
}
