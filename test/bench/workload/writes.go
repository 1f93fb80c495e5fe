package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/target"
)

// register measures registrations of what is new.
func (b *Bench) register(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.lookupds(ctx, f)
		if err != nil {
			return err
		}
		etcd, err := f.Etcd(ctx, report.Etcd)
		if err != nil {
			return err
		}
		for _, sessions := range []int{1, 8, 64, 256} {
			if err := b.registerFrom(ctx, sessions, append(targets, etcd)); err != nil {
				return err
			}
		}
		return nil
	})
}

// registerFrom measures so many sessions. They stay open between rounds: what
// their end costs must not fall into another's sample.
func (b *Bench) registerFrom(ctx context.Context, sessions int, targets []*target.Target) error {
	type nodes struct {
		name     string
		from, to int
	}
	asked := []nodes{{"", 0, 3}}
	if sessions == 1 {
		asked = []nodes{{report.Leader, 0, 1}, {report.Follower, 1, 2}}
	}
	var c clients
	defer c.close()
	var all []contender
	for _, t := range targets {
		for _, a := range asked {
			name := fmt.Sprintf("new%d.%d.", sessions, len(all))
			connect := load.Job{Connect: &load.Connect{Producers: sessions, Name: name}}
			register := func(fresh string) load.Job {
				return load.Job{Register: &load.Register{Window: b.Window, Fresh: fresh}}
			}
			if endpoints := t.Etcd(); len(endpoints) > 0 {
				connect = load.Job{Dial: &load.Dial{Endpoints: endpoints[a.from:a.to], Clients: b.EtcdClients}}
				register = func(fresh string) load.Job {
					return load.Job{Put: &load.Put{Window: b.Window, Workers: sessions, Fresh: fresh}}
				}
			} else {
				connect.Connect.Addresses = t.V1()[a.from:a.to]
			}
			p, err := c.start(ctx, connect)
			if err != nil {
				return fmt.Errorf("%s%s: connect: %w", t.Name, a.name, err)
			}
			round := 0
			all = append(all, contender{system: t.Name + a.name, target: t, sample: func(context.Context) (load.Result, error) {
				round++
				return p.Do(register(fmt.Sprint(name, round)))
			}})
		}
	}
	return b.contest(ctx, report.RegisterWorkload(sessions), all...)
}

// repeat measures REGISTERs of what is registered, and that they leave the log
// alone.
func (b *Bench) repeat(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ, 1)
		if err != nil {
			return err
		}
		for _, sessions := range []int{1, 64} {
			if err := b.repeatFrom(ctx, sessions, targets); err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *Bench) repeatFrom(ctx context.Context, sessions int, targets []*target.Target) error {
	var c clients
	defer c.close()
	var all []contender
	for _, t := range targets {
		name := fmt.Sprintf("again%d.", sessions)
		p, err := c.start(ctx, load.Job{Connect: &load.Connect{Addresses: t.V1(), Producers: sessions, Name: name}})
		if err != nil {
			return fmt.Errorf("%s: connect: %w", t.Name, err)
		}
		again := load.Job{Register: &load.Register{Window: b.Window}}
		if _, err := p.Must(again); err != nil { // registers them
			return fmt.Errorf("%s: register: %w", t.Name, err)
		}
		sample := func(context.Context) (load.Result, error) { return p.Do(again) }
		all = append(all, contender{system: t.Name, target: t, sample: sample, entries: true})
	}
	return b.contest(ctx, report.RepeatWorkload(sessions), all...)
}

const (
	stormSharedTopics = 1000
	stormRounds       = 3
	restartTimeout    = 60 * time.Second
)

// storm measures how long many nsqds of one daemon need to be back when it was
// killed: each connects and declares its topics one after another.
func (b *Bench) storm(ctx context.Context) error {
	return b.withFleet(func(f *target.Fleet) error {
		targets, err := b.besideNSQ(ctx, f, report.NSQ, 1)
		if err != nil {
			return err
		}
		var c clients
		defer c.close()
		s := b.Run.Sizes
		name := fmt.Sprintf("%s, %d nsqds x %d topics", report.Storm, s.StormProducers, s.StormTopics)
		for _, t := range targets {
			node := t.Nodes[len(t.Nodes)-1] // no leader, if it is a lookupd
			connect := load.Connect{Addresses: []string{node.V1}, Producers: s.StormProducers, Name: "storm"}
			p, err := c.start(ctx, load.Job{Connect: &connect})
			if err != nil {
				return fmt.Errorf("%s: connect: %w", t.Name, err)
			}
			job := load.Register{PerSession: s.StormTopics, Shared: stormSharedTopics}
			if err := b.stormOnce(name+", all new", t, p, job); err != nil {
				return err
			}
			job.Reconnect = true
			for range min(s.Rounds, stormRounds) {
				if err := restart(ctx, node); err != nil {
					return err
				}
				if err := b.stormOnce(name+", back after a kill", t, p, job); err != nil {
					return err
				}
			}
		}
		b.logf("%s", name)
		return nil
	})
}

func (b *Bench) stormOnce(name string, t *target.Target, p *load.Process, job load.Register) error {
	used := t.Usage()
	r, err := p.Do(load.Job{Register: &job})
	if err != nil {
		return err
	}
	b.Run.Add(report.Key{Workload: name, System: t.Name, Metric: report.Seconds}, r.Took.Seconds())
	b.Run.Add(report.Key{Workload: name, System: t.Name, Metric: report.CPUSeconds}, (t.Usage() - used).Seconds())
	if r.Failed > 0 {
		b.note(fmt.Sprintf("%s, %s: %d answers were not OK, such as: %s", name, t.Name, r.Failed, r.FirstError))
	}
	return nil
}

// restart kills a node, starts it again and waits until it is ready.
func restart(ctx context.Context, n *target.Node) error {
	if err := n.Kill(); err != nil {
		return err
	}
	if err := n.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	return n.WaitReady(ctx)
}
