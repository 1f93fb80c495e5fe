package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

const (
	lookupPath = "/lookup?topic="
	stalePath  = "/lookup?consistency=stale&topic="

	listers = 8
)

// readers is what lookups are measured on.
type readers struct {
	*Bench
	clients
	asker     *load.Process
	three     []*dataset // of lookupd, and of the baseline
	nsq, etcd *dataset
	topics    int
}

// reads measures lookups and lists on growing data sets.
func (b *Bench) reads(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		r := &readers{Bench: b}
		defer r.clients.close()
		if err := r.start(ctx, f); err != nil {
			return err
		}
		for _, part := range []struct {
			name   string
			topics int
			run    func(context.Context) error
		}{
			{"lookup", b.Run.Sizes.Small, r.lookups},
			{"lookup", b.Run.Sizes.Large, r.lookups},
			{"lists", b.Run.Sizes.Large, r.lists},
			{"mixed", b.Run.Sizes.Large, r.mixed},
		} {
			if !b.wants(part.name) {
				continue
			}
			if err := r.grow(ctx, part.topics); err != nil {
				return err
			}
			if err := part.run(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

// follower measures a follower's lookups over one connection, where each waits for its own read round.
func (b *Bench) follower(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		r := &readers{Bench: b, topics: b.Run.Sizes.Small}
		defer r.clients.close()
		if err := r.startLookupds(ctx, f); err != nil {
			return err
		}
		var all []contender
		for _, d := range r.three {
			if err := d.fill(r.topics); err != nil {
				return err
			}
			if err := d.verify(ctx, r.asker); err != nil {
				return err
			}
			all = append(all, r.getting(followerOf(d.target), lookupPath, 1))
		}
		return r.contest(ctx, report.OneConnection, all...)
	})
}

func (r *readers) startLookupds(ctx context.Context, f *target.Fleet) error {
	var err error
	if r.asker, err = r.clients.start(ctx, load.Job{}); err != nil {
		return err
	}
	lookupds, err := r.Bench.lookupds(ctx, f)
	if err != nil {
		return err
	}
	for _, t := range lookupds {
		d, err := r.overV1(ctx, &r.clients, t, r.Run.Sizes.Holders)
		if err != nil {
			return err
		}
		r.three = append(r.three, d)
	}
	return nil
}

func (r *readers) start(ctx context.Context, f *target.Fleet) error {
	if err := r.startLookupds(ctx, f); err != nil {
		return err
	}
	nsq, err := f.NSQLookupd(ctx, report.NSQ, 1)
	if err != nil {
		return err
	}
	if r.nsq, err = r.overV1(ctx, &r.clients, nsq, r.Run.Sizes.Holders); err != nil {
		return err
	}
	r.nsq.scans = true
	etcd, err := f.Etcd(ctx, report.Etcd)
	if err != nil {
		return err
	}
	r.etcd, err = r.overEtcd(ctx, &r.clients, etcd)
	return err
}

// grow fills all data sets at the same time, since few sessions do not keep a
// machine busy, and then checks them in turn.
func (r *readers) grow(ctx context.Context, topics int) error {
	if r.topics == topics {
		return nil
	}
	r.topics = topics
	all := append([]*dataset{r.nsq, r.etcd}, r.three...)
	errs := make([]error, len(all))
	var wait sync.WaitGroup
	for i, d := range all {
		wait.Go(func() { errs[i] = d.fill(topics) })
	}
	wait.Wait()
	for i, d := range all {
		if errs[i] == nil {
			errs[i] = d.verify(ctx, r.asker)
		}
	}
	return errors.Join(errs...)
}

// place is where a contender is asked over HTTP.
type place struct {
	system    string
	target    *target.Target
	addresses func() []string // at the time of a sample: leaders change
}

func leaderOf(t *target.Target) place {
	return place{t.Name + report.Leader, t, func() []string { return t.HTTP()[:1] }}
}

func followerOf(t *target.Target) place {
	return place{t.Name + report.Follower, t, func() []string { return t.HTTP()[1:2] }}
}

func allOf(t *target.Target) place { return place{t.Name, t, t.HTTP} }

// getting is a contender that is asked over HTTP.
func (r *readers) getting(p place, path string, connections int) contender {
	job := load.Get{Window: r.Window, Connections: connections, Path: path}
	if path == lookupPath || path == stalePath {
		job.Topics = r.topics
	}
	return contender{system: p.system, target: p.target, sample: func(context.Context) (load.Result, error) {
		job.Addresses = p.addresses()
		return r.asker.Do(load.Job{Get: &job})
	}}
}

func (r *readers) lookups(ctx context.Context) error {
	for _, connections := range []int{1, 128} {
		var all []contender
		for _, d := range r.three {
			stale := leaderOf(d.target)
			stale.system += report.Stale
			all = append(all,
				r.getting(leaderOf(d.target), lookupPath, connections),
				r.getting(followerOf(d.target), lookupPath, connections),
				r.getting(stale, stalePath, connections))
			if connections > 1 {
				all = append(all, r.getting(allOf(d.target), lookupPath, connections))
			}
		}
		all = append(all, r.getting(allOf(r.nsq.target), lookupPath, connections), r.ranging(connections))
		if err := r.contest(ctx, report.LookupWorkload(r.topics, connections), all...); err != nil {
			return err
		}
	}
	return nil
}

// ranging is etcd, whose lookups are ranges of keys.
func (r *readers) ranging(workers int) contender {
	s := r.Run.Sizes
	job := load.Range{Window: r.Window, Workers: workers, Topics: r.topics, Want: s.Channels * s.Holders}
	return contender{system: report.Etcd, target: r.etcd.target, sample: func(context.Context) (load.Result, error) {
		return r.etcd.filler.Do(load.Job{Range: &job})
	}}
}

func (r *readers) lists(ctx context.Context) error {
	for _, path := range []string{"/nodes", "/topics"} {
		var all []contender
		for _, d := range r.three {
			all = append(all, r.getting(leaderOf(d.target), path, listers), r.getting(followerOf(d.target), path, listers))
		}
		all = append(all, r.getting(allOf(r.nsq.target), path, listers))
		if err := r.contest(ctx, report.ListWorkload(path, r.topics), all...); err != nil {
			return err
		}
	}
	return nil
}

const (
	mixedWriters = 16
	mixedReaders = 32
)

// mixed measures lookups while other clients register, and the registrations.
func (r *readers) mixed(ctx context.Context) error {
	var all []contender
	for _, d := range append([]*dataset{r.nsq}, r.three...) {
		connect := load.Connect{Addresses: d.target.V1(), Producers: mixedWriters, Name: "mixed"}
		writer, err := r.clients.start(ctx, load.Job{Connect: &connect})
		if err != nil {
			return err
		}
		all = append(all, r.withWrites(r.getting(allOf(d.target), lookupPath, mixedReaders), writer))
	}
	return r.contest(ctx, report.Mixed, all...)
}

// withWrites makes writer register as fast as it can during each sample of c.
func (r *readers) withWrites(c contender, writer *load.Process) contender {
	name := fmt.Sprintf("%s, the %d that register", report.Mixed, mixedWriters)
	key := report.Key{Workload: name, System: c.system, Metric: report.Rate}
	round, lookups := 0, c.sample
	c.sample = func(ctx context.Context) (load.Result, error) {
		round++
		var registered load.Result
		var err error
		var wait sync.WaitGroup
		wait.Go(func() {
			registered, err = writer.Do(load.Job{Register: &load.Register{Window: r.Window, Fresh: fmt.Sprint("mixed.", round)}})
		})
		result, lookupErr := lookups(ctx)
		wait.Wait()
		r.Run.Add(key, registered.Rate())
		return result, errors.Join(err, lookupErr)
	}
	return c
}
