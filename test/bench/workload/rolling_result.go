package workload

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/test/bench/load"
	"github.com/lookupd/lookupd/test/bench/report"
)

// rollingResult is what the clients saw of a rolling restart.
type rollingResult struct {
	restarts        outcome
	polls, watches  *outcome // polls is nil if the run has only watchers.
	elections       int
	disconnects     int           // The connections of nsqds that a peer has closed.
	recovery        time.Duration // From the end of the last restart until all peers served normally.
	refusalsAllowed bool          // Whether lookups and watches may fail.
}

// consumers returns the outcomes of those kinds of consumers that the run has.
func (r rollingResult) consumers() []*outcome {
	return slices.DeleteFunc([]*outcome{r.polls, r.watches}, func(o *outcome) bool { return o == nil })
}

// jobErrors returns the errors of the load processes themselves, which leave no figures.
func (r rollingResult) jobErrors() error {
	var errs []error
	for _, o := range r.consumers() {
		errs = append(errs, o.err)
	}
	return errors.Join(errs...)
}

// noQuorum returns how many requests of consumers got NO_QUORUM.
func (r rollingResult) noQuorum() (n int) {
	for _, o := range r.consumers() {
		n += o.Causes[load.CauseNoQuorum]
	}
	return n
}

func (r rollingResult) record(run *report.Run, workload string) {
	add := func(system, metric string, value float64) {
		run.Add(report.Key{Workload: workload, System: system, Metric: metric}, value)
	}
	addClients := func(system string, o *outcome) {
		add(system, report.Rate, o.Rate())
		add(system, report.P50, microseconds(o.P50))
		add(system, report.P99, microseconds(o.P99))
		add(system, report.Retried, float64(o.Retried))
		for _, cause := range slices.Sorted(maps.Keys(o.Causes)) {
			add(system, report.FailedWith(cause), float64(o.Causes[cause]))
		}
	}
	failedLookups := 0
	if r.polls != nil {
		addClients(report.Polls, r.polls)
		failedLookups += r.polls.Retried
	}
	addClients(report.Watchers, r.watches)
	add(report.Watchers, report.Lost, float64(r.watches.Failed))
	add(report.Watchers, report.WrongLists, float64(r.watches.WrongLists))
	addClients(report.Restarting, &r.restarts)
	add(report.Restarting, report.Seconds, r.restarts.Took.Seconds())
	add(report.Restarting, report.Lost, float64(r.restarts.Failed))
	add(report.Restarting, report.Disconnects, float64(r.disconnects))
	add(report.Lookupd, report.Lost, float64(failedLookups))
	add(report.Lookupd, report.NoQuorum, float64(r.noQuorum()))
	add(report.Lookupd, report.LeaderChanges, float64(r.elections))
	add(report.Lookupd, report.Recovery, r.recovery.Seconds())
}

// check returns an error if the restart has disturbed the cluster or an nsqd, or has disturbed consumers more than the
// scenario allows.
func (r rollingResult) check() error {
	var errs []error
	if r.elections > 0 {
		errs = append(errs, fmt.Errorf("%d elections happened", r.elections))
	} else if n := r.noQuorum(); n > 0 {
		errs = append(errs, fmt.Errorf("%d requests got NO_QUORUM, although no election happened", n))
	}
	if r.disconnects > 0 {
		errs = append(errs, fmt.Errorf("the peers closed %d connections of nsqds", r.disconnects))
	}
	if r.recovery > report.MaxRecovery {
		errs = append(errs, fmt.Errorf("the peers did not serve normally for %.1f s after the last restart, limit %v",
			r.recovery.Seconds(), report.MaxRecovery))
	}
	if r.watches.WrongLists > 0 {
		errs = append(errs, fmt.Errorf("the final lists of %d watchers are wrong", r.watches.WrongLists))
	}
	checkClients := func(what string, o *outcome, failed int) {
		if failed > 0 {
			errs = append(errs, fmt.Errorf("%d %s failed, such as: %s", failed, what, o.FirstError))
		} else if o.Ops == 0 {
			errs = append(errs, fmt.Errorf("the %s have produced no sample", what))
		}
	}
	checkClients("restarts", &r.restarts, r.restarts.Failed)
	if r.refusalsAllowed {
		if r.polls != nil {
			checkClients("lookups", r.polls, 0)
		}
		return errors.Join(errs...)
	}
	if r.polls != nil {
		// An attempt counts even if the poll has then succeeded at another peer.
		checkClients("lookups", r.polls, r.polls.Retried)
	}
	checkClients("watchers", r.watches, r.watches.Failed)
	return errors.Join(errs...)
}
