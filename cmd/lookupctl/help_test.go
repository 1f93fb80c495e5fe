package main

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
)

func TestHelpGroupsCommandsByTask(t *testing.T) {
	t.Parallel()
	_, help, _ := call(t, nil, "--help")
	_, ungrouped, _ := strings.Cut(help, "Additional Commands:\n")
	ungrouped, _, _ = strings.Cut(ungrouped, "\n\n")
	var names []string
	for line := range strings.Lines(ungrouped) {
		names = append(names, strings.Fields(line)[0])
	}
	if got := strings.Join(names, " "); got != "completion help man version" {
		t.Errorf("commands without a task: %s\n%s", got, help)
	}
}

func TestHelpShowsOneCommandAndOneTermForEachThing(t *testing.T) {
	t.Parallel()
	out := &output.Printer{Streams: output.Streams{Out: io.Discard, Err: io.Discard}}
	otherTerm := regexp.MustCompile(`(?i)\s(producer|node)s?[\s,.:]`)
	purposes := map[string]string{}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		if other, ok := purposes[cmd.Short]; ok {
			t.Errorf("%q and %q do the same", other, cmd.CommandPath())
		}
		purposes[cmd.Short] = cmd.CommandPath()
		help := strings.Join([]string{cmd.Use, cmd.Short, cmd.Long, cmd.LocalFlags().FlagUsages()}, "\n")
		if term := otherTerm.FindString(help); term != "" {
			t.Errorf("the help of %q says %q instead of nsqd or peer", cmd.CommandPath(), term)
		}
		for _, child := range cmd.Commands() {
			if !child.Hidden {
				visit(child)
			}
		}
	}
	visit(newRoot(out, func(string) string { return "" }))
}
