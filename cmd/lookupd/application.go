package main

import (
	"context"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cmd/lookupd/internal/metrics"
	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/status"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store/datadir"
)

// application is what lookupd runs on top of its node: the status and the duties.
type application struct {
	*status.Reporter
	*duty.Duties
}

var _ cluster.Application = application{}

// newApplication builds the application from the node and the sessions. It starts nothing.
func (d *daemon) newApplication(observer *status.Observer, nsq *nsqapi.Locator, reg prometheus.Registerer) application {
	return application{
		Reporter: status.NewReporter(status.Config{
			Node: d.node, Observer: observer, Sessions: d.sessions, NSQDs: nsq, RepairChannels: d.cfg.RepairChannels,
			RepairStarting: d.cfg.RepairStarting, Describe: d.describe, Log: d.log.Logger,
		}),
		Duties: duty.New(duty.Config{
			Cluster: d.node, Log: d.log.Logger, IsLeader: d.node.IsLeader, OnRepair: metrics.NewRepairCounter(reg),
			TombstoneLifetime: d.cfg.TombstoneLifetime, InactiveTimeout: d.cfg.Node.InactiveTimeout,
			RepairChannels: d.cfg.RepairChannels, NSQDs: nsq, LastPing: d.sessions.LastPing,
		}),
	}
}

// Run implements cluster.Application.
func (a application) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { a.Reporter.Run(ctx) })
	wg.Go(func() { a.WatchDrains(ctx) })
	wg.Wait()
}

// reportingNode is the local peer as package httpapi sees it.
type reportingNode struct {
	*cluster.Node
	*status.Reporter
	dir *datadir.Dir
}

// Propose refuses an HTTP client's change while a restart would lose it. The peer keeps serving reads and backups,
// because it may have the last copy. It also keeps registering nsqds, which repeat their names after every restart.
func (n reportingNode) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	if err := n.dir.CheckMayWrite(); err != nil {
		return nil, 0, err
	}
	return n.Node.Propose(ctx, commands...)
}
