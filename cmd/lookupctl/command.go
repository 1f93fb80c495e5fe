package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lookupd/lookupd/cmd/internal/nearest"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/internal/values"
)

// runFunc is the body of a command.
type runFunc func(ctx context.Context, e *env, args []string) error

// command returns a command that validates and completes its arguments according to its usage line.
func (e *env) command(use, short string, run runFunc) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: validateArgs, ValidArgsFunction: e.complete,
		RunE: func(cmd *cobra.Command, args []string) error { return run(cmd.Context(), e, args) },
	}
}

// view returns a read-only command, which has --watch.
func (e *env) view(use, short string, run runFunc) *cobra.Command {
	const minInterval = 100 * time.Millisecond // A typo must not overload a peer.
	var interval time.Duration
	var flag *pflag.Flag
	cmd := e.command(use, short, func(ctx context.Context, e *env, args []string) error {
		switch {
		case !flag.Changed:
			return run(ctx, e, args)
		case interval < minInterval:
			return usage.Errorf("--watch=%v is too short: use at least %v", interval, minInterval)
		}
		for ; ctx.Err() == nil; periodic.Sleep(ctx, interval) {
			if err := e.out.Refresh(ctx, interval, func() error { return run(ctx, e, args) }); err != nil {
				return usage.Errorf("%w", err)
			}
		}
		return nil
	})
	flag = cmd.Flags().VarPF(values.NewFlag(&interval, values.Duration), "watch", "",
		"refresh until interrupted; --watch=5s sets the interval")
	flag.DefValue, flag.NoOptDefVal = "", "2s"
	return cmd
}

// change returns a command that modifies something, and so has --dry-run.
func (e *env) change(use, short string, run runFunc) *cobra.Command {
	cmd := e.command(use, short, run)
	cmd.Flags().BoolVar(&e.dryRun, "dry-run", false, "show what would change, but change nothing")
	return cmd
}

// group returns a command that only has subcommands.
func group(use, short string, members ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: validateArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(members...)
	return cmd
}

// validateArgs checks the argument count against the usage line: NAME is required, [NAME] is optional,
// and three dots allow more.
func validateArgs(cmd *cobra.Command, args []string) error {
	words := strings.Fields(cmd.Use)[1:]
	minimum, maximum := 0, len(words)
	for _, word := range words {
		if word[0] != '[' {
			minimum++
		}
		if strings.Contains(word, "...") {
			maximum = len(args)
		}
	}
	switch {
	case minimum <= len(args) && len(args) <= maximum:
		return nil
	case len(words) > 0:
		return usage.Errorf("got %s; usage: %s %s",
			text.Plural(len(args), "argument"), cmd.CommandPath(), strings.Join(words, " "))
	}
	message := fmt.Sprintf("unknown command %q for %q", args[0], cmd.CommandPath())
	cmd.SuggestionsMinimumDistance = min(maxTypos, len(args[0])/2) // Do not suggest "dev" for "get".
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		message += "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return usage.Errorf("%s", message)
}

const maxTypos = 2 // the largest edit distance for a "did you mean" suggestion

// explainFlag turns a flag error into a usage error, and suggests a similar flag if there is one.
func explainFlag(cmd *cobra.Command, err error) error {
	if invalid, is := errors.AsType[*pflag.InvalidValueError](err); is && invalid.GetFlag().Value.Type() == "bool" {
		if _, cause := values.Switch(invalid.GetValue()); cause != nil {
			return usage.Errorf("--%s=%s: %w", invalid.GetFlag().Name, invalid.GetValue(), cause)
		}
	}
	unknown, is := errors.AsType[*pflag.NotExistError](err)
	if !is {
		return usage.Errorf("%w", err)
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	if near := nearest.Of(unknown.GetSpecifiedName(), names, maxTypos); near != "" {
		return usage.Errorf("%w; did you mean --%s?", err, near)
	}
	return usage.Errorf("%w", err)
}

// longOptions returns args with -name written as --name: NSQ's programs take
// both. So letters behind one dash are one word, never several short options or
// a short option with its value: -o json and -o=json, but not -ojson.
func longOptions(args []string) []string {
	fixed := make([]string, 0, len(args))
	for i, arg := range args {
		if arg == "--" {
			return append(fixed, args[i:]...)
		}
		name, _, _ := strings.Cut(strings.TrimPrefix(arg, "-"), "=")
		if strings.HasPrefix(arg, "-") && !strings.HasPrefix(arg, "--") && len(name) > 1 {
			arg = "-" + arg
		}
		fixed = append(fixed, arg)
	}
	return fixed
}

// hidden keeps a command out of the help, because another one does the same.
func hidden(cmd *cobra.Command) *cobra.Command {
	cmd.Hidden = true
	return cmd
}

// aliases returns hidden commands under the names that operators know from earlier releases, Consul and etcd.
func aliases(e *env) []*cobra.Command {
	all := []*cobra.Command{
		newPeers(e, "peers"), newSessions(e, "producers"), group("producer", "Show an nsqd", newShowNSQD(e)),
		group("operator", "Consul's commands",
			group("raft", "Consul's commands", newPeers(e, "list-peers"), withID(newPeerRemove(e, "remove-peer NAME")),
				withID(newTransfer(e, "transfer-leader [NAME]"))),
			group("autopilot", "Consul's commands", newAutopilotState(e), newAutopilotConfig(e, "get-config"),
				instead("set-config",
					"these are flags of lookupd, such as -cleanup-dead-peers; lookupctl autopilot config shows them"))),
		group("member", "etcd's commands", newPeers(e, "list"), newPeerRemove(e, "remove NAME"),
			instead("add", "start the new peer with -join=<the others>; it joins and votes by itself"),
			instead("promote", "a new peer votes by itself once it has kept up for 10 s; "+
				"lookupctl autopilot state shows when")),
		group("endpoint", "etcd's commands", newStatus(e, "health"), newStatus(e, "status")),
		newPeers(e, "members"), newLogs(e, "monitor"), newTransfer(e, "move-leader [NAME]"),
		newTransfer(e, "step-down"),
		instead("join", "start the new peer with -join=<the others>"),
		instead("defrag", "not needed: lookupd compacts its data by itself"),
		instead("compaction", "not needed: lookupd compacts its data by itself"),
		instead("leave", "a peer that is stopped stays a member; lookupctl peer remove NAME takes it out for good"),
	}
	return mapped(all, hidden)
}

// withID also takes the peer as -id, as Consul does.
func withID(cmd *cobra.Command) *cobra.Command {
	id := cmd.Flags().String("id", "", "the peer, by name or id")
	run := cmd.RunE
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if *id != "" {
			args = append(args, *id)
		}
		return validateArgs(cmd, args)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *id != "" {
			args = []string{*id}
		}
		return run(cmd, args)
	}
	return cmd
}

// instead returns a command that has no equivalent in lookupd, and fails with advice.
func instead(use, advice string) *cobra.Command {
	return &cobra.Command{
		Use: use, Hidden: true, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return usage.Errorf("there is no %q: %s", cmd.CommandPath(), advice)
		},
	}
}

// singleValue is a flag that refuses a second, different value.
type singleValue struct {
	pflag.Value
	isSet bool
}

func (v *singleValue) Set(s string) error {
	if v.isSet && s != v.String() {
		return fmt.Errorf("it takes one value, and already has %q", v.String())
	}
	v.isSet = true
	return v.Value.Set(s)
}

// refuseRepeats applies singleValue to the string flags of all subcommands. Users who repeat a filter
// such as --without expect both values to count. A global flag may be repeated, to override a shell alias.
func refuseRepeats(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "string" {
				f.Value = &singleValue{Value: f.Value}
			}
		})
		refuseRepeats(cmd)
	}
}
