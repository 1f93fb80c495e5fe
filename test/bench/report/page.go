package report

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// The lines of a page between which a run is written.
const (
	beginMark = "<!-- begin of what bench report writes -->"
	endMark   = "<!-- end of what bench report writes -->"
)

// WritePage writes a run into performance.md and the folder charts, and its command into dev/benchmarks.md, all in the
// directory docs. It refuses a run that a reader could not repeat.
func WritePage(docs string, r *Run) error {
	switch {
	case r.Quick:
		return errors.New("the figures of a run with -quick mean nothing")
	case r.Commit == "" || strings.HasSuffix(r.Commit, "-dirty"):
		return errors.New("the run is not of a commit: measure a clean checkout, without -lookupd")
	}
	path := filepath.Join(docs, "performance.md")
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page, err := between(string(old), beginMark, endMark, markdown(r))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	page, err = between(page, discoveryBeginMark, discoveryEndMark, discoveryMarkdown(r))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	if err := writeSource(filepath.Join(docs, "dev", "benchmarks.md"), r); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Join(docs, "charts"), 0o755); err != nil {
		return err
	}
	for _, c := range append(charts(r), discoveryChart(r)) {
		if err := os.WriteFile(filepath.Join(docs, "charts", c.file), []byte(c.svg()), 0o644); err != nil {
			return err
		}
	}
	return os.WriteFile(path, []byte(page), 0o644)
}

func writeSource(path string, r *Run) error {
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	page, err := between(string(old), beginMark, endMark, sourceMarkdown(r))
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return os.WriteFile(path, []byte(page), 0o644)
}

func between(text, begin, end, section string) (string, error) {
	before, rest, ok := strings.Cut(text, begin)
	_, after, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		return "", fmt.Errorf("lacks the lines %q and %q", begin, end)
	}
	return before + begin + "\n" + section + end + after, nil
}

func markdown(r *Run) string {
	var b strings.Builder
	for _, c := range charts(r) {
		b.WriteString(c.markdown())
	}
	b.WriteString("\n| measurement | lookupd | nsqlookupd | etcd |\n|---|---|---|---|\n")
	for _, row := range pageRows(r) {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(row[:], " | "))
	}
	return b.String() + "\n"
}

// sourceMarkdown says how to repeat a run.
func sourceMarkdown(r *Run) string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nMeasured with lookupd %s, nsqlookupd %s and etcd %s on %s with %s:\n",
		r.Commit, r.Versions["nsqlookupd"], r.Versions["etcd"], r.Machine.Processor, count(r.Machine.Cores, "core"))
	fmt.Fprintf(&b, "`make bench BENCH=\"%s\"`\n\n", strings.Join(r.Flags, " "))
	return b.String()
}

// reading is a figure as the page shows it.
type reading struct {
	value float64
	text  string
}

const notMeasured = "not measured"

// read returns the median of a measurement. A system that failed must not pass for a fast one, so it gets no value.
func (r *Run) read(workload, system, metric string) reading {
	k := Key{workload, system, metric}
	switch {
	case r.Values(k) == nil:
		return reading{text: notMeasured}
	case r.failed(k):
		return reading{text: "some requests failed"}
	}
	v := r.Spread(k).Median
	switch metric {
	case P50, P99:
		return reading{v, figure(v/1000) + " ms"}
	case Gap, Milliseconds:
		return reading{v, figure(v) + " ms"}
	case CPU:
		return reading{v, figure(v) + " µs"}
	case Percent:
		return reading{v, fmt.Sprintf("%.1f %%", v)}
	}
	return reading{v, figure(v)}
}

// total returns the sum of all values of some counts.
func (r *Run) total(keys ...Key) string {
	var sum float64
	for _, k := range keys {
		if r.Values(k) == nil {
			return notMeasured
		}
		for _, v := range r.Values(k) {
			sum += v
		}
	}
	return figure(sum)
}

func charts(r *Run) []chart {
	failover := func(title, fault string) barGroup {
		return barGroup{title, []bar{
			{"lookupd, 3 peers", lookupdColor, r.read(fault, Lookupd, Gap)},
			{"lookupd, 5 peers", lookupdColor, r.read(fault, Lookupd5, Gap)},
			{"etcd, 3 members", etcdColor, r.read(fault, Etcd, Gap)},
		}}
	}
	var lookups []barGroup
	for _, nsqds := range r.Sizes.FleetNSQDs {
		workload := FleetWorkload(nsqds, Writes)
		lookups = append(lookups, barGroup{NSQDsText(nsqds) + " on each topic", []bar{
			{"lookupd", lookupdColor, r.read(workload, Lookupd+Follower, Rate)},
			{"nsqlookupd", nsqColor, r.read(workload, NSQ, Rate)},
		}})
	}
	registrations := func(clients int) barGroup {
		return barGroup{count(clients, "client"), []bar{
			{"lookupd", lookupdColor, r.read(RegisterWorkload(clients), Lookupd, Rate)},
			{"etcd", etcdColor, r.read(RegisterWorkload(clients), Etcd, Rate)},
		}}
	}
	return []chart{
		{
			file: "lookups.svg", title: "Lookups per second under writes (higher is better)", groups: lookups,
			caption: "One server, 32 connections and 100 topics. Another topic is created or deleted every 50 ms.",
		},
		{
			file: "registrations.svg", title: "Committed registrations per second (higher is better)",
			groups:  []barGroup{registrations(64), registrations(256)},
			caption: "nsqlookupd is not shown, because it stores nothing.",
		},
		{
			file: "failover.svg", title: "How long clients wait for a new leader (lower is better)",
			groups:  []barGroup{failover("The leader is killed", Kill), failover("The leader freezes", Freeze)},
			caption: "nsqlookupd has no leader: if one instance fails, the others respond without a delay.",
		},
	}
}

// pageRows returns the rows of the table: a title, then lookupd, nsqlookupd and etcd.
func pageRows(r *Run) [][4]string {
	const none = "" // The workload does not apply to this system.
	row := func(title, workload, metric string, systems ...string) [4]string {
		cells := [4]string{title, "-", "-", "-"}
		for i, system := range systems {
			if system != none {
				cells[1+i] = r.read(workload, system, metric).text
			}
		}
		return cells
	}
	lookup := func(topics int) [4]string {
		return row("Lookup over one connection, "+count(topics, "topic"), LookupWorkload(topics, 1), P50,
			Lookupd+Follower, NSQ, Etcd)
	}
	rate := func(topics int) [4]string {
		return row("Lookups per second over 128 connections, "+count(topics, "topic"),
			LookupWorkload(topics, 128), Rate, Lookupd, NSQ, Etcd)
	}
	nsqds := r.Sizes.FleetNSQDs[1]
	refused := r.total(
		Key{Kill, Lookupd, Lost}, Key{Kill, Lookupd5, Lost}, Key{Freeze, Lookupd, Lost}, Key{Freeze, Lookupd5, Lost})
	elections := r.total(Key{Stability, Lookupd, LeaderChanges})
	return [][4]string{
		lookup(r.Sizes.Small),
		lookup(r.Sizes.Large),
		rate(r.Sizes.Small),
		rate(r.Sizes.Large),
		row("CPU time of a lookup right after its topic has changed, "+NSQDsText(nsqds),
			FleetWorkload(nsqds, Misses), CPU, Lookupd+Follower, NSQ),
		row("Lookup right after a write, 99th percentile", Isolated, P99, Lookupd+Follower),
		row("Committed registration, one client", RegisterWorkload(1), P50, Lookupd+Follower, none, Etcd+Follower),
		row("From a new nsqd's first message until a long poll returns it", LongPoll, Milliseconds, Lookupd),
		row("CPU of three idle servers, share of one core", IdleCluster, Percent, Lookupd, NSQ3, Etcd),
		{"Requests refused during " + count(4*r.Sizes.Failovers, "leader failure"), refused, "-", "-"},
		{"Elections under CPU starvation, disk stalls, a flapping link and latency", elections, "-", "-"},
	}
}
