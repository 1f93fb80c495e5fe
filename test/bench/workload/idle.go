package workload

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	namesPerTopic = 100
	idleWindow    = 15 * time.Second // each session pings once
	sharedTopics  = 100
	spareFiles    = 200
	isolatedPause = 100 * time.Millisecond
)

// idleWindow returns for how long idleness is measured.
func (b *Bench) idleWindow() time.Duration {
	if b.Quick {
		return idleWindow / 10
	}
	return idleWindow
}

// idle measures what sessions cost that only ping.
func (b *Bench) idle(ctx context.Context) error {
	sessions := b.Run.Sizes.IdleSessions
	if err := enoughFiles(sessions + spareFiles); err != nil {
		b.note(fmt.Sprintf("NOT RUN: %s: %v", report.Idle, err))
		return nil
	}
	return b.withFleet(func(f *target.Fleet) error {
		t, err := f.Lookupd(ctx, report.Lookupd, b.Binaries.Lookupd)
		if err != nil {
			return err
		}
		var c clients
		defer c.close()
		p, err := c.start(ctx, load.Job{Connect: &load.Connect{Addresses: t.V1(), Producers: sessions, Name: "idle"}})
		if err != nil {
			return err
		}
		if r, err := p.Do(load.Job{Register: &load.Register{PerSession: 1, Shared: sharedTopics}}); err != nil {
			return err
		} else if r.Failed > 0 {
			b.note(fmt.Sprintf("%s: %d answers were not OK, such as: %s", report.Idle, r.Failed, r.FirstError))
		}
		if err := pause(ctx, b.idleWindow()+time.Second); err != nil { // all have pinged once
			return err
		}
		for range min(3, b.Run.Sizes.Rounds) {
			busiest, err := b.watchIdle(ctx, report.Idle, t)
			if err != nil {
				return err
			}
			b.Run.Add(report.Key{Workload: report.Idle, System: "busiest peer", Metric: report.Percent}, busiest)
		}
		b.logf("%s", report.Idle)
		return nil
	})
}

// watchIdle notes the processor time and the log entries of the targets during the same time without load. It returns
// the percentage of a core that the busiest process has used.
func (b *Bench) watchIdle(ctx context.Context, workload string, targets ...*target.Target) (busiest float64, _ error) {
	return b.watchIdleFor(ctx, workload, b.idleWindow(), targets...)
}

// watchIdleFor is watchIdle with a window of the given length.
func (b *Bench) watchIdleFor(
	ctx context.Context, workload string, window time.Duration, targets ...*target.Target,
) (busiest float64, _ error) {
	entries, used := map[*target.Target]float64{}, map[*target.Node]time.Duration{}
	for _, t := range targets {
		var err error
		if entries[t], err = committed(ctx, t); err != nil {
			return 0, err
		}
		for _, n := range t.Nodes {
			used[n] = n.Usage()
		}
	}
	began := time.Now()
	if err := pause(ctx, window); err != nil {
		return 0, err
	}
	took := time.Since(began)
	for _, t := range targets {
		var all float64
		for _, n := range t.Nodes {
			percent := 100 * (n.Usage() - used[n]).Seconds() / took.Seconds()
			busiest, all = max(busiest, percent), all+percent
		}
		b.Run.Add(report.Key{Workload: workload, System: t.Name, Metric: report.Percent}, all)
		if t.Nodes[0].Peer == nil {
			continue
		}
		after, err := committed(ctx, t)
		if err != nil {
			return 0, err
		}
		b.Run.Add(report.Key{Workload: workload, System: t.Name, Metric: report.Entries}, after-entries[t])
	}
	return busiest, nil
}

// enoughFiles returns an error if this program's children may not have so many
// files open.
func enoughFiles(n int) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	if limit.Max < uint64(n) {
		return fmt.Errorf("needs %d open files in one process, the limit is %d (ulimit -Hn)", n, limit.Max)
	}
	return nil
}

// isolated measures what an idle cluster costs, and then lookups right after a write while it is otherwise idle.
// The clusters are measured at the same time, because they leave the machine almost idle.
func (b *Bench) isolated(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		lookupds, err := b.lookupds(ctx, f)
		if err != nil {
			return err
		}
		etcd, err := f.Etcd(ctx, report.Etcd)
		if err != nil {
			return err
		}
		nsq, err := f.NSQLookupd(ctx, report.NSQ3, 3)
		if err != nil {
			return err
		}
		all := append([]*target.Target{etcd, nsq}, lookupds...)
		// A new cluster raises its format and takes a snapshot.
		if err := pause(ctx, b.idleWindow()/2); err != nil {
			return err
		}
		for range min(3, b.Run.Sizes.Rounds) {
			if _, err := b.watchIdle(ctx, report.IdleCluster, all...); err != nil {
				return err
			}
		}
		b.logf("%s", report.IdleCluster)
		for _, c := range []struct {
			role           string
			written, asked int // These index Target.Nodes, where the leader comes first.
		}{{report.Leader, 0, 0}, {report.Follower, 0, 1}, {report.Follower + ", written at the other", 2, 1}} {
			times, errs := make([][]float64, len(lookupds)), make([]error, len(lookupds))
			var wg sync.WaitGroup
			for i, t := range lookupds {
				wg.Go(func() { times[i], errs[i] = b.isolatedWrites(ctx, t.Nodes[c.written], t.Nodes[c.asked]) })
			}
			wg.Wait()
			if err := errors.Join(errs...); err != nil {
				return fmt.Errorf("%s%s: %w", report.Isolated, c.role, err)
			}
			for i, t := range lookupds {
				b.noteTimes(report.Isolated, t.Name+c.role, report.P50, report.P99, times[i])
			}
		}
		b.logf("%s", report.Isolated)
		return nil
	})
}

// isolatedWrites returns the microseconds that each lookup took.
func (b *Bench) isolatedWrites(ctx context.Context, written, asked *target.Node) ([]float64, error) {
	s, err := load.OpenSession(ctx, written.V1, "isolated.example")
	if err != nil {
		return nil, err
	}
	defer s.Close()
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	var times []float64
	for i := range b.Run.Sizes.IsolatedWrites {
		if err := pause(ctx, isolatedPause/2+rand.N(isolatedPause)); err != nil {
			return nil, err
		}
		topic := fmt.Sprintf("isolated.%s.%s.%d", written.Name(), asked.Name(), i/namesPerTopic)
		channel := fmt.Sprint("at-", i, "-end")
		if err := s.Register(topic, channel); err != nil {
			return nil, err
		}
		began := time.Now()
		body, err := get(ctx, client, asked.HTTP, lookupPath+topic)
		if err != nil {
			return nil, err
		}
		times = append(times, microseconds(time.Since(began)))
		if !strings.Contains(body, channel) {
			return nil, fmt.Errorf("STALE: %s is committed and not in %.300s", channel, body)
		}
	}
	return times, nil
}

// noteTimes notes the middle and the slow end of single measurements.
func (b *Bench) noteTimes(workload, system, p50, p99 string, times []float64) {
	slices.Sort(times)
	b.Run.Add(report.Key{Workload: workload, System: system, Metric: p50}, load.Quantile(times, 0.50))
	b.Run.Add(report.Key{Workload: workload, System: system, Metric: p99}, load.Quantile(times, 0.99))
}

// get returns the body of a good answer.
func get(ctx context.Context, client *http.Client, address, path string) (string, error) {
	return send(ctx, client, http.MethodGet, address, path)
}

// send makes a request without a body. It returns the body of the response, and an error unless the status is 200.
func send(ctx context.Context, client *http.Client, method, address, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, nil)
	if err != nil {
		return "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: status %d: %.200s", method, path, response.StatusCode, body)
	}
	return string(body), err
}
