package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/diagnose"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
)

// exitCodeFlag is the flag with which why uses the exit codes of check.
const exitCodeFlag = "exit-code"

// minSampleInterval is a few times the 250 ms for which nsqd may buffer messages before it sends them.
const minSampleInterval = time.Second

func newWhy(e *env) *cobra.Command {
	collector := diagnose.Collector{Interval: 2 * time.Second}
	var withExitCode bool
	run := func(ctx context.Context, e *env, args []string) error {
		if collector.Interval < minSampleInterval {
			return usage.Errorf("--interval %v is too short: use at least %v", collector.Interval, minSampleInterval)
		}
		if slices.ContainsFunc(args, func(name string) bool { return !registry.ValidName(name) }) {
			return client.ErrInvalidName
		}
		if len(args) > 0 {
			collector.Name = nameOf(args)
		}
		collector.Lookupd, collector.NSQ = e.preferQuorum(ctx), e.nsq
		collector.Progress = func(done, total int) { e.out.Progressf("Examined %d of %d nsqds", done, total) }
		evidence, err := collector.Collect(ctx)
		e.out.Progressf("")
		if err != nil {
			return err
		}
		diagnosis := why.Diagnose(evidence)
		if err := printDiagnosis(e.out, diagnosis, len(args) > 0); err != nil {
			return err
		}
		switch {
		case withExitCode:
			return exitError{code: output.NagiosCodes[diagnosis.Level]}
		case evidence.NoQuorum:
			return exitError{code: exitNoQuorum}
		case len(args) > 0 && evidence.Topic == nil:
			return fmt.Errorf("topic %q does not exist in lookupd", args[0])
		}
		return nil
	}
	cmd := e.view("why [TOPIC] [CHANNEL]", "Find out why consumers get no messages", run)
	cmd.Long = cmd.Short + `.
It shows what each channel received and finished between two samples of each nsqd's statistics, and who consumes it.
It then reports the steps between lookupd, nsqds and consumers that hold messages up, worst first. Without a topic
it examines all topics. It contacts each nsqd from this host.`
	f := cmd.Flags()
	f.StringVar(&collector.Network, "network", "", "use the nsqd addresses that consumers in this network get")
	f.Var(values.NewFlag(&collector.Interval, values.Duration), "interval", "time between two samples of an nsqd")
	f.BoolVar(&withExitCode, exitCodeFlag, false, "exit like check: 0 ok, 1 warning, 2 critical, 3 unknown")
	return cmd
}

// printDiagnosis prints the flow of messages, the nsqds of a topic or the findings of all topics, and the verdict. The
// default format shortens the tables, and the wide one omits nothing. Formats for programs have only the second table.
func printDiagnosis(out *output.Printer, d why.Diagnosis, ofTopic bool) error {
	flows, t := flowTable(d, out.Format == output.Wide), findingsTable(d)
	if ofTopic {
		t = nsqdsTable(d)
	}
	// The two tables share the rows that fit on one screen.
	maxFlows := max(text.MaxListed/2, text.MaxListed-len(t.Rows))
	maxRows := max(text.MaxListed/2, text.MaxListed-len(flows.Rows))
	if len(d.Channels) > 0 && (out.Format == output.Plain || out.Format == output.Wide) {
		caption := fmt.Sprintf("Messages in %v, and the backlog afterwards",
			time.Duration(d.IntervalMS)*time.Millisecond)
		if slices.ContainsFunc(d.Channels, func(c why.ChannelFlow) bool { return c.Partial }) {
			caption += ", without the nsqds that could not be measured"
		}
		out.Captionf("%s:", caption)
		if err := printSection(out, d, flows, maxFlows); err != nil {
			return err
		}
	}
	if err := printSection(out, d, t, maxRows); err != nil {
		return err
	}
	if out.Format == output.Wide && len(d.Findings) > 0 {
		out.Captionf("%s", d.Explain(math.MaxInt))
	} else {
		out.Captionf("%s", d.Verdict)
	}
	return nil
}

// printSection prints one table of a diagnosis and an empty line.
func printSection(out *output.Printer, d why.Diagnosis, t *output.Table, maxRows int) error {
	omitted := 0
	if out.Format == output.Plain && len(t.Rows) > maxRows {
		t.Rows, omitted = t.Rows[:maxRows], len(t.Rows)-maxRows
	}
	if err := out.Table(d, t); err != nil {
		return err
	}
	if omitted > 0 {
		out.Captionf("and %d more", omitted)
	}
	if len(t.Rows) > 0 {
		out.Captionf("")
	}
	return nil
}

func flowTable(d why.Diagnosis, allHosts bool) *output.Table {
	const maxHosts = 3
	t := output.NewTable("CHANNEL", "PUBLISHED", "FINISHED", "REQUEUED", "TIMED OUT", "BACKLOG", "IN FLIGHT",
		"DEFERRED", "CONSUMERS")
	for _, c := range d.Channels {
		hosts := mapped(c.Consumers, func(h why.ConsumerHost) string {
			if len(c.Consumers) == 1 || !c.HasShares() {
				return h.Hostname
			}
			return fmt.Sprintf("%s finished %d", h.Hostname, h.Finished)
		})
		if more := len(hosts) - maxHosts; more > 0 && !allHosts {
			hosts = append(hosts[:maxHosts], fmt.Sprintf("%d more", more))
		}
		name := c.Subject()
		if c.Channel == "" {
			name += " (no channel)"
		}
		backlog := countCell(c.Backlog, c.IsLowerBound)
		t.Add(name, c.Published, c.Finished, c.Requeued, c.TimedOut, backlog, c.InFlight, c.Deferred,
			cmp.Or(strings.Join(hosts, ", "), "none"))
	}
	return t
}

func nsqdsTable(d why.Diagnosis) *output.Table {
	t := output.NewTable("NSQD", "LOOKUPS", "UNREAD", "CONSUMERS", "PROBLEM")
	for _, n := range d.NSQDs {
		if n.Measured {
			t.Add(n.ID, n.Lookups, countCell(n.Unread, n.IsLowerBound), n.Consumers, n.Cause)
		} else {
			t.Add(n.ID, n.Lookups, "?", "?", n.Cause)
		}
	}
	return t
}

func findingsTable(d why.Diagnosis) *output.Table {
	t := output.NewTable("SUBJECT", "LEVEL", "CAUSE", "NSQDS", "WAITING")
	for _, f := range d.Findings {
		subject, waiting := strings.TrimSuffix(f.Topic+"/"+f.Channel, "/"), countCell(f.Waiting, f.IsLowerBound)
		if subject == "" && len(f.NSQDs) > 0 {
			subject = string(f.NSQDs[0])
		}
		if f.Topic == "" && f.Waiting == 0 { // Messages may wait on an nsqd that could not be sampled.
			waiting = "?"
		}
		t.Add(cmp.Or(subject, "cluster"), f.Level, f.Cause, len(f.NSQDs), waiting)
	}
	return t
}
