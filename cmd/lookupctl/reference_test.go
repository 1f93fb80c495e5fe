package main

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/testutil"
)

var updateDocs = flag.Bool("update", false, "rewrite the generated sections in docs/")

func TestCommandsAreDocumented(t *testing.T) {
	out := &output.Printer{Streams: output.Streams{Out: io.Discard, Err: io.Discard}}
	root := newRoot(out, func(string) string { return "" })
	index, sections := "\n| command | purpose |\n|---|---|\n", ""
	var document func(parent *cobra.Command)
	document = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			if !cmd.IsAvailableCommand() {
				continue
			}
			// A plain group has nothing to say beyond its subcommands.
			if !cmd.HasSubCommands() || cmd.Long != "" || cmd.HasAvailableLocalFlags() {
				name := strings.TrimPrefix(cmd.CommandPath(), "lookupctl ")
				index += fmt.Sprintf("| [%s](#%s) | %s |\n", name, strings.ReplaceAll(name, " ", "-"), cmd.Short)
				sections += fmt.Sprintf("\n## %s\n%s", name, commandSection(cmd))
			}
			document(cmd)
		}
	}
	document(root)
	page := index + "\n## Global flags\n" + flagTable(root.PersistentFlags()) + sections
	testutil.GeneratedSection(t, "../../docs/lookupctl-reference.md", page, *updateDocs)
}

func commandSection(cmd *cobra.Command) string {
	description := strings.ReplaceAll(cmp.Or(cmd.Long, cmd.Short+"."), "<", "&lt;")
	section := fmt.Sprintf("\n```text\n%s\n```\n\n%s\n%s", cmd.UseLine(), description, flagTable(cmd.LocalFlags()))
	if cmd.Example != "" {
		section += "\nExamples:\n\n```text\n" + strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n")[1:] + "\n```\n"
	}
	return section
}

func flagTable(flags *pflag.FlagSet) string {
	if !flags.HasAvailableFlags() {
		return ""
	}
	table := "\n| flag | default | description |\n|---|---|---|\n"
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		name, value := "`--"+f.Name+"`", strings.Trim(f.DefValue, "[]")
		if f.Shorthand != "" {
			name = "`-" + f.Shorthand + "`, " + name
		}
		if value == "false" || value == "0" || value == "0s" {
			value = ""
		}
		table += fmt.Sprintf("| %s | %s | %s |\n", name, value, strings.ReplaceAll(f.Usage, "|", `\|`))
	})
	return table
}
