package main

import (
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/testutil"
)

var updateDocs = flag.Bool("update", false, "rewrite the generated sections in docs/")

// sharedFlags mean the same in every command that has them, so the reference describes them once.
var sharedFlags = []string{"dry-run", "watch"}

// guides has the commands that a page of the manual explains. The reference links to that page in place of the
// command's long help and examples, so a new fact in those belongs on the page too.
var guides = map[string]string{
	"check":            "[Check rules](checks.md)",
	"clients":          "[Clients](clients.md)",
	"migrate":          "[Migrate from nsqlookupd](migrate.md)",
	"migrate rollback": "[Roll back](migrate.md#roll-back)",
	"nsqd address":     "[Map an address](networks.md#map-an-address)",
	"channel create":   "[Create channels](topics.md#create-channels)",
	"nsqd drain":       "[Drain an nsqd](drain.md)",
	"peer remove":      "[Remove a peer](peers.md#remove-a-peer)",
	"prune":            "[Unused topics and channels](topics.md#unused-topics-and-channels)",
	"recover apply":    "[Recovery](recovery.md#the-majority-is-lost)",
	"reset":            "[One peer has lost its data](recovery.md#one-peer-has-lost-its-data)",
	"secrets init":     "[Certificates and keys](security.md#certificates-and-keys)",
	"secrets renew":    "[Renew the certificates](security.md#renew-the-certificates)",
	"snapshot restore": "[Restore a backup](backup.md#restore-a-backup)",
	"topic create":     "[Undo a delete](topics.md#undo-a-delete)",
	"topic ack":        "[Lost topics](topics.md#lost-topics)",
	"topic delete":     "[Delete a topic](topics.md#delete-a-topic)",
	"why":              "[Find out why messages do not arrive](diagnosis.md)",
}

func TestCommandsAreDocumented(t *testing.T) {
	out := &output.Printer{Streams: output.Streams{Out: io.Discard, Err: io.Discard}}
	root := newRoot(out, func(string) string { return "" })
	shared := pflag.NewFlagSet("shared", pflag.ContinueOnError)
	index, sections := "\n| command | purpose |\n|---|---|\n", ""
	var document func(parent *cobra.Command)
	document = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			if !cmd.IsAvailableCommand() {
				continue
			}
			name := strings.TrimPrefix(cmd.CommandPath(), "lookupctl ")
			usage := name + strings.TrimPrefix(cmd.Use, cmd.Name())
			own := pflag.NewFlagSet(name, pflag.ContinueOnError)
			cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
				if f.Hidden || !slices.Contains(sharedFlags, f.Name) {
					own.AddFlag(f)
					return
				}
				usage += " [--" + f.Name + "]"
				if shared.Lookup(f.Name) == nil {
					shared.AddFlag(f)
				}
			})
			switch section := commandSection(cmd, own, guides[name]); {
			case section != "":
				index += fmt.Sprintf("| [`%s`](#%s) | %s |\n", usage, strings.ReplaceAll(name, " ", "-"), cmd.Short)
				sections += fmt.Sprintf("\n## %s\n%s", name, section)
			case !cmd.HasSubCommands():
				index += fmt.Sprintf("| `%s` | %s |\n", usage, cmd.Short)
			}
			document(cmd)
		}
	}
	document(root)
	page := index + "\n## Shared flags\n" + flagTable(shared) +
		"\n## Global flags\n" + flagTable(root.PersistentFlags()) + sections
	testutil.GeneratedSection(t, "../../docs/lookupctl-reference.md", page, *updateDocs)
}

// commandSection returns what a command's row in the index does not say, which may be nothing.
func commandSection(cmd *cobra.Command, flags *pflag.FlagSet, guide string) (section string) {
	if guide != "" {
		return "\nSee " + guide + ".\n" + flagTable(flags)
	}
	if cmd.Long != "" {
		section = "\n" + strings.ReplaceAll(cmd.Long, "<", "&lt;") + "\n"
	}
	section += flagTable(flags)
	if cmd.Example != "" {
		section += "\n```text\n" + strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n")[1:] + "\n```\n"
	}
	return section
}

func flagTable(flags *pflag.FlagSet) string {
	if !flags.HasAvailableFlags() {
		return ""
	}
	table := "\n| flag | description |\n|---|---|\n"
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		name, value := "`--"+f.Name+"`", strings.Trim(f.DefValue, "[]")
		if f.Shorthand != "" {
			name = "`-" + f.Shorthand + "`, " + name
		}
		description := strings.ReplaceAll(f.Usage, "|", `\|`)
		if !slices.Contains([]string{"", "false", "0", "0s"}, value) {
			description += " (default " + value + ")"
		}
		table += fmt.Sprintf("| %s | %s |\n", name, description)
	})
	return table
}
