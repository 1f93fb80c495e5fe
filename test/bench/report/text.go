package report

import (
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
)

// figure writes a number with three significant digits, or whole if it is large.
func figure(v float64) string {
	switch a := math.Abs(v); {
	case a >= 1000:
		return number(int(math.Round(v)))
	case a >= 100 || v == math.Trunc(v):
		return strconv.FormatFloat(v, 'f', 0, 64)
	case a >= 10:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}

// number writes n with commas.
func number(n int) string {
	digits := strconv.Itoa(n)
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return number(n) + " " + noun + "s"
}

func (s Spread) ends() string {
	if s.Low == s.High {
		return ""
	}
	return figure(s.Low) + " - " + figure(s.High)
}

// goalRows returns the table of goals, header first.
func goalRows(r *Run) [][]string {
	rows := [][]string{{"workload", "median", "range of rounds", "better is", "goal", "reached"}}
	for _, o := range Judge(r) {
		row := []string{o.Name, "", "", "lower", o.demand(), o.verdict()}
		if o.Measured {
			row[1], row[2] = figure(o.Median)+o.unit(), o.ends()
		}
		if o.Of.Metric == Rate {
			row[3] = "higher"
		}
		rows = append(rows, row)
	}
	return rows
}

// figureRows returns the table of what was measured, header first.
func figureRows(r *Run) [][]string {
	rows := [][]string{{"workload", "system", "what", "median", "range of rounds"}}
	for _, m := range r.Measurements {
		s := spreadOf(m.Values)
		rows = append(rows, []string{m.Workload, m.System, metricName(m.Metric), figure(s.Median), s.ends()})
	}
	return rows
}

func metricName(metric string) string {
	switch metric {
	case Rate:
		return "per second"
	case P50, P99:
		return metric + ", us"
	case CPU:
		return "CPU time, us each"
	}
	return metric
}

// WriteText writes the run as tables for a terminal.
func WriteText(out io.Writer, r *Run) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	tables := [][][]string{figureRows(r), goalRows(r)}
	for _, t := range r.Tables {
		tables = append(tables, t.Rows)
	}
	for _, rows := range tables {
		for _, row := range rows {
			fmt.Fprintln(w, strings.Join(row, "\t"))
		}
		fmt.Fprintln(w)
	}
	for _, line := range facts(r) {
		fmt.Fprintln(w, line)
	}
	return w.Flush()
}

// facts returns what belongs beside the tables.
func facts(r *Run) []string {
	s := r.Sizes
	lines := []string{
		fmt.Sprintf("%s, `%s`", r.Date, r.Command),
		fmt.Sprintf("%s, %s, %.1f GB, %s", r.Machine.Processor, count(r.Machine.Cores, "core"), r.Machine.MemoryGB, r.Machine.System),
	}
	for _, name := range slices.Sorted(maps.Keys(r.Versions)) {
		lines = append(lines, name+" "+r.Versions[name])
	}
	lines = append(lines, fmt.Sprintf("Each topic has %s and %s.", count(s.Channels, "channel"), count(s.Holders, "producer")))
	return append(lines, r.Notes...)
}
