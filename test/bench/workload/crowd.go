package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	crowdTopics    = 1000
	crowdProcesses = 4 // that each part of the crowd is dealt out to: one may not open enough files
	pollEvery      = time.Minute
	pingEvery      = 15 * time.Second
	checkEvery     = time.Second
)

// crowd measures what many clients get at default settings: nsqds that all start at once,
// consumers that poll, and who looks after the peers meanwhile.
func (b *Bench) crowd(ctx context.Context) error {
	s := b.Run.Sizes
	speed := time.Duration(1)
	if b.Quick {
		speed = 30
	}
	herd := load.Herd{NSQDs: s.NSQDs / crowdProcesses, Topics: crowdTopics, Within: b.StartWithin, Every: pingEvery / speed, For: b.CrowdFor / speed}
	poll := load.Poll{Consumers: s.Consumers / crowdProcesses, Topics: crowdTopics, Every: pollEvery / speed, For: b.CrowdFor / speed}
	return b.withFleet(func(f *target.Fleet) error {
		t, err := f.LookupdWith(ctx, report.Lookupd, target.LookupdConfig{Path: b.Binaries.Lookupd})
		if err != nil {
			return err
		}
		if err := enoughFiles(max(herd.NSQDs, poll.Consumers)*len(t.Nodes) + spareFiles); err != nil {
			return err
		}
		herd.Addresses, poll.Addresses = t.V1(), t.HTTP()
		var c clients
		defer c.close()
		first, err := c.start(ctx, load.Job{Connect: &load.Connect{Addresses: t.V1(), Producers: 1, Name: "first"}})
		if err != nil {
			return err
		}
		if _, err := first.Must(load.Job{Declare: &load.Declare{To: crowdTopics, Channels: 1, Holders: 1}}); err != nil {
			return err
		}
		used := t.Usage()
		herds, err := c.crowd(ctx, func(i int) load.Job {
			herd := herd
			herd.First = i * herd.NSQDs
			return load.Job{Herd: &herd}
		})
		if err != nil {
			return err
		}
		polls, err := c.crowd(ctx, func(i int) load.Job {
			poll := poll
			poll.First = s.NSQDs + i*poll.Consumers
			return load.Job{Poll: &poll}
		})
		if err != nil {
			return err
		}
		watched := b.watchOver(ctx, t, b.CrowdFor/speed)
		if err := errors.Join(b.noteCrowd(report.Operators, <-watched), b.noteCrowd(report.Starting, <-herds), b.noteCrowd(report.Polls, <-polls)); err != nil {
			return err
		}
		b.Run.Add(report.Key{Workload: report.Crowd, System: report.Lookupd, Metric: report.Percent}, 100*(t.Usage()-used).Seconds()/(b.CrowdFor/speed).Seconds())
		for _, n := range t.Nodes {
			bytes, err := n.Memory("RssAnon")
			if err != nil {
				return err
			}
			b.Run.Add(report.Key{Workload: report.Crowd, System: report.Lookupd, Metric: report.MB}, float64(bytes)/1e6)
		}
		b.logf("%s", report.Crowd)
		return nil
	})
}

// outcome is what came of a part of the crowd.
type outcome struct {
	load.Result
	err error
}

// crowd has jobs done by as many processes, all at once, and sends the sum.
func (c *clients) crowd(ctx context.Context, job func(i int) load.Job) (<-chan outcome, error) {
	var parts []<-chan outcome
	for i := range crowdProcesses {
		p, err := c.start(ctx, load.Job{})
		if err != nil {
			return nil, err
		}
		parts = append(parts, inBackground(p, job(i)))
	}
	done := make(chan outcome, 1)
	go func() { done <- sumOutcomes(parts) }()
	return done, nil
}

// sumOutcomes waits for jobs that run at the same time, and adds up their counts. Each time is the highest of any job.
func sumOutcomes(jobs []<-chan outcome) (sum outcome) {
	for _, job := range jobs {
		o := <-job
		sum.Ops, sum.Failed, sum.Retried = sum.Ops+o.Ops, sum.Failed+o.Failed, sum.Retried+o.Retried
		sum.Took, sum.P50, sum.P99 = max(sum.Took, o.Took), max(sum.P50, o.P50), max(sum.P99, o.P99)
		sum.FirstError, sum.err = cmp.Or(sum.FirstError, o.FirstError), errors.Join(sum.err, o.err)
		sum.AddCauses(o.Causes)
	}
	return sum
}

func (b *Bench) noteCrowd(who string, o outcome) error {
	if o.err != nil {
		return fmt.Errorf("%s: %w", who, o.err)
	}
	add := func(metric string, value float64) {
		b.Run.Add(report.Key{Workload: report.Crowd, System: who, Metric: metric}, value)
	}
	if who == report.Starting {
		add(report.Seconds, o.Took.Seconds()) // until all are there
	} else {
		add(report.Rate, o.Rate())
	}
	add(report.P50, microseconds(o.P50))
	add(report.P99, microseconds(o.P99))
	add(report.Lost, float64(o.Failed))
	if who == report.Polls {
		add(report.Retried, float64(o.Retried))
	}
	if o.Failed+o.Retried > 0 {
		b.note(fmt.Sprintf("%s, %s: %d of %d failed, %d were tried again, such as: %s", report.Crowd, who, o.Failed, o.Ops+o.Failed, o.Retried, o.FirstError))
	}
	return nil
}

// watchOver asks each peer what Kubernetes, Prometheus and operators ask, each time on a
// new connection.
func (b *Bench) watchOver(ctx context.Context, t *target.Target, during time.Duration) <-chan outcome {
	done := make(chan outcome, 1)
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	go func() {
		r, times := load.Result{Took: during}, []time.Duration{}
		note := func(began time.Time, err error) {
			if times = append(times, time.Since(began)); err == nil {
				r.Ops++
			} else if r.Failed++; r.FirstError == "" {
				r.FirstError = err.Error()
			}
		}
		for end := time.Now().Add(during); time.Now().Before(end); {
			for _, n := range t.Nodes {
				for _, path := range []string{"/livez", "/readyz", "/ping", "/metrics"} {
					began := time.Now()
					_, err := get(ctx, client, n.HTTP, path)
					note(began, err)
				}
				began := time.Now()
				note(began, b.lookupctlStatus(ctx, n.HTTP))
			}
			if pause(ctx, checkEvery) != nil {
				break
			}
		}
		slices.Sort(times)
		r.P50, r.P99 = load.Quantile(times, 0.5), load.Quantile(times, 0.99)
		done <- outcome{Result: r, err: ctx.Err()}
	}()
	return done
}

// lookupctlStatus returns an error unless there is an answer. It may say that a peer was slow.
func (b *Bench) lookupctlStatus(ctx context.Context, address string) error {
	const degraded = 3
	out, err := exec.CommandContext(ctx, b.Binaries.Lookupctl, "-a", address, "status").CombinedOutput()
	var code *exec.ExitError
	if err == nil || errors.As(err, &code) && code.ExitCode() == degraded {
		return nil
	}
	return fmt.Errorf("lookupctl status: %w: %.200s", err, out)
}
