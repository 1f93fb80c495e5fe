package scenario

import (
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/test/bench/target"
	"github.com/lookupd/lookupd/test/lab"
)

// startFleet starts the servers on hosts of their own, in a network to which newFleetNSQD can add nsqds.
func (w *world) startFleet(cfg lab.FleetConfig, flags ...string) {
	cfg.NSQD, cfg.Dir = w.job.Binaries.NSQD, w.dir
	w.nsqds = lab.NewFleet(w.network, w.group, cfg)
	// All consumers have the same address, so they need higher limits.
	w.startServers(target.LookupdConfig{Network: w.network, Args: flags, Env: target.LookupdLimits()})
	// A leader of 0.5.4 does not raise the format once a fault has taken a server away.
	for _, n := range w.servers.Nodes {
		if n.Peer != nil {
			w.must(lab.WaitFormat(w.ctx, fsm.OldestFormat, n.Peer))
		}
	}
}

// startOrdinaryFleet is startFleet with latency, and with clients that keep creating and deleting unrelated names on
// each server and on an nsqd.
func (w *world) startOrdinaryFleet(flags ...string) {
	w.startFleet(lab.FleetConfig{}, flags...)
	d := w.newFleetNSQD(lab.Plain, nil)
	w.must(lab.Start(w.ctx, d))
	urls := []string{d.URL()}
	for _, address := range w.servers.HTTP() {
		urls = append(urls, "http://"+address)
	}
	w.cleanups = append(w.cleanups, lab.Churn(w.ctx, urls...))
}

// newFleetNSQD returns an nsqd that will start with the given channels by topic. It connects to otherServers first.
// Its queues are long enough to keep the messages of a scenario in memory, where they keep their order.
func (w *world) newFleetNSQD(kind lab.Kind, topics map[string][]string, otherServers ...string) *nsqd {
	d, err := w.nsqds.NewNSQD(kind, append(otherServers, w.servers.V1()...), "-mem-queue-size=2000")
	w.must(err)
	w.must(target.WriteNSQDMetadata(d.Data, topics))
	return &nsqd{NSQD: d, w: w}
}
