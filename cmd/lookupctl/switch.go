package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
)

// This file shows and applies a change of the lookupd addresses of nsqds and nsqadmins.

// errNotConfirmed means that a switch has failed for some of its targets. It does not say that they are unchanged,
// because a request may have taken effect although it has failed.
var errNotConfirmed = errors.New("the change is not confirmed")

// switchChecks can stop a switch before it changes anything. Each may be nil.
type switchChecks struct {
	// beforePrompt also runs in a dry run. It follows the table, which could otherwise scroll its warnings away.
	beforePrompt func() error
	// afterPrompt runs if the user was asked, because a prompt can be open for hours.
	afterPrompt func() error
}

// applySwitch shows the changes of s, asks for confirmation, applies them and reports the failures.
func applySwitch(ctx context.Context, e *env, s *migrate.Switch, checks switchChecks) error {
	t := output.NewTable("PROGRAM", "ADD", "REMOVE")
	t.SortByName, t.GroupEqualRows = true, true
	var unread []string
	for _, target := range s.Targets {
		if target.Err != nil {
			unread = append(unread, target.Address)
		}
		if add, remove := target.Diff(); len(add)+len(remove) > 0 {
			t.Add(target.Address, strings.Join(add, " "), strings.Join(remove, " "))
		}
	}
	if len(t.Rows) > 0 || e.out.Format == output.JSON {
		if err := e.out.Table(t.Rows, t); err != nil {
			return err
		}
	}
	if len(unread) > 0 {
		e.out.Notef("Warning: cannot read the addresses of %s, which will not change.", text.List(unread))
	}
	if checks.beforePrompt != nil {
		if err := checks.beforePrompt(); err != nil {
			return err
		}
	}
	if e.dryRun {
		return nil
	}
	if len(t.Rows) > 0 {
		if err := e.confirm(ctx, "Change %s?", text.Plural(len(t.Rows), "list")); err != nil {
			return err
		}
		if checks.afterPrompt != nil && !e.out.Yes {
			if err := checks.afterPrompt(); err != nil {
				return err
			}
		}
	}
	err := s.Apply(ctx)
	if err == nil {
		printSettings(e.out, s.Targets)
	}
	var failed []error
	for _, target := range s.Targets {
		if target.Setting == nsqapi.NSQAdminLookupds && nsqapi.HasStatus(target.Err, http.StatusForbidden) {
			e.out.Notef("nsqadmin %s takes changes only from its own host. Restart it with the setting above.",
				target.Address)
		} else if target.Err != nil {
			failed = append(failed, fmt.Errorf("%s: %w", target.Address, target.Err))
		}
	}
	if len(failed) == 0 {
		return err
	}
	return errors.Join(err, fmt.Errorf("%w for %d of %d programs; run the command again when they answer: %w",
		errNotConfirmed, len(failed), len(s.Targets), errors.Join(failed...)))
}

// printSettings prints the lists as configuration lines and as flags, because nsqd and nsqadmin forget the change on
// restart.
func printSettings(out *output.Printer, targets []*migrate.Target) {
	targets = slices.DeleteFunc(slices.Clone(targets), func(t *migrate.Target) bool { return t.Want == nil })
	if len(targets) == 0 {
		return
	}
	printAs := func(format func(*migrate.Target) string) {
		byLine := map[string][]string{}
		for _, t := range targets {
			line := format(t)
			byLine[line] = append(byLine[line], t.Address)
		}
		for _, line := range slices.Backward(slices.Sorted(maps.Keys(byLine))) { // This puts nsqadmin's setting last.
			slices.SortFunc(byLine[line], text.CompareNames)
			out.Linef("  %s   # %s", line, text.List(byLine[line]))
		}
	}
	out.Linef("To keep this after a restart, put it into the configuration files:")
	printAs(func(t *migrate.Target) string {
		return fmt.Sprintf("%s = [%s]", t.Setting, strings.Join(mapped(t.Want, strconv.Quote), ", "))
	})
	out.Linef("Flags override the files. If a program gets its lookupd addresses as flags, replace them with:")
	printAs(func(t *migrate.Target) string {
		return strings.Join(mapped(t.Want, func(a string) string { return t.Flag() + "=" + text.Quote(a) }), " ")
	})
}
