package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lookupd/lookupd/test/bench/report"
	"github.com/lookupd/lookupd/test/bench/scenario"
)

// maxScenarios is how many scenarios run at once. They spend most of their time waiting.
const maxScenarios = 6

// availability runs each failure scenario against nsqlookupd and against both modes of lookupd.
func (b *Bench) availability(ctx context.Context) error {
	systems := []scenario.System{scenario.NSQLookupd, scenario.Lookupd, scenario.LookupdStale}
	runs, err := b.runScenarios(ctx, scenario.Failures(), systems...)
	b.addTable("availability", []string{"failure", "effect", "nsqlookupd", "lookupd", "lookupd with `stale`"}, runs)
	return err
}

// delivery runs the scenarios of the ordinary fleet against nsqlookupd and lookupd. It fails on lookupd's violations.
func (b *Bench) delivery(ctx context.Context) error {
	systems := []scenario.System{scenario.NSQLookupd, scenario.Lookupd}
	header := []string{"scenario", "effect", "nsqlookupd", "lookupd"}
	if b.Binaries.Baseline != "" {
		systems, header = append(systems, scenario.Baseline), append(header, "baseline")
	}
	runs, err := b.runScenarios(ctx, scenario.Deliveries(), systems...)
	b.addTable("delivery", header, runs)
	for _, r := range runs {
		for _, o := range r.observations {
			if r.system == scenario.Lookupd && o.Violation && o.Count > 0 {
				err = errors.Join(err, fmt.Errorf("%s: %d %s", r.Name, o.Count, o.Effect))
			}
		}
	}
	return err
}

// addTable adds a row for each effect of each scenario. The header names these two columns, and then the systems.
func (b *Bench) addTable(title string, header []string, runs []*scenarioRun) {
	if len(runs) == 0 {
		return
	}
	rows, systems := [][]string{header}, header[2:]
	for group := range slices.Chunk(runs, len(systems)) {
		if slices.ContainsFunc(group, func(r *scenarioRun) bool { return r.err != nil }) {
			rows = append(rows, append([]string{group[0].Name, "FAILED TO RUN"}, make([]string, len(systems))...))
			continue
		}
		name := group[0].Name
		for i, o := range group[0].observations {
			row := []string{name, o.Effect}
			for _, r := range group {
				row = append(row, r.observations[i].Text)
			}
			rows, name = append(rows, row), ""
		}
	}
	b.Run.Tables = append(b.Run.Tables, report.Table{Name: title, Rows: rows})
}

// stability counts the elections under disturbances that should not cause any. Each has its own cluster.
func (b *Bench) stability(ctx context.Context) error {
	runs, err := b.runScenarios(ctx, scenario.Disturbances(), scenario.Lookupd)
	if len(runs) == 0 || err != nil {
		return err
	}
	rows := [][]string{{"disturbance, for " + b.StabilityFor.String()}}
	for _, o := range runs[0].observations {
		rows[0] = append(rows[0], o.Effect)
	}
	for _, r := range runs {
		row := []string{r.Name}
		for _, o := range r.observations {
			row = append(row, o.Text)
			if o.Effect == scenario.Elections {
				key := report.Key{Workload: report.Stability, System: report.Lookupd, Metric: report.LeaderChanges}
				b.Run.Add(key, float64(o.Count))
			}
		}
		rows = append(rows, row)
	}
	b.Run.Tables = append(b.Run.Tables, report.Table{Name: "stability", Rows: rows})
	return nil
}

// scenarioRun is the outcome of one scenario for one system.
type scenarioRun struct {
	scenario.Scenario
	system       scenario.System
	observations []scenario.Observation
	err          error
}

// runScenarios runs the selected scenarios against each system. The runs are ordered by scenario, then by system.
func (b *Bench) runScenarios(
	ctx context.Context, scenarios []scenario.Scenario, systems ...scenario.System,
) ([]*scenarioRun, error) {
	if err := scenario.Missing(); err != nil {
		b.note("NOT RUN: the parts delivery, availability and stability: " + err.Error())
		return nil, nil
	}
	var runs []*scenarioRun
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, maxScenarios)
	for _, s := range scenarios {
		if !b.Scenarios.MatchString(s.Name) {
			continue
		}
		for _, system := range systems {
			r := &scenarioRun{Scenario: s, system: system}
			runs = append(runs, r)
			run := func() {
				r.observations, r.err = scenario.Run(ctx, scenario.Job{
					Scenario: s.Name, System: system, Binaries: b.Binaries, Dir: b.Dir,
					Duration: b.StabilityFor, BusyLoops: b.BusyLoops, Quick: b.Quick,
				})
				b.logf("%s: %s", s.Name, system)
			}
			if s.Exclusive {
				wg.Wait()
				run()
				continue
			}
			semaphore <- struct{}{}
			wg.Go(func() {
				defer func() { <-semaphore }()
				run()
			})
		}
	}
	wg.Wait()
	if len(runs) == 0 {
		return nil, fmt.Errorf("no scenario matches %q", b.Scenarios)
	}
	var errs []error
	for _, r := range runs {
		errs = append(errs, r.err)
	}
	return runs, errors.Join(errs...)
}
