package main

import (
	"context"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/text"
)

func newSetLookupds(e *env) *cobra.Command {
	cmd := e.change("set-lookupds [NSQD...]", "Connect all nsqds, or these, to all peers of the cluster", setLookupds)
	cmd.Long = cmd.Short + `.
It removes their other addresses, except those of nsqlookupds, which 'lookupctl migrate cutover' removes. It keeps
an nsqlookupd that responds to this host, or that ` + defaultPlanFile + ` in the current directory lists.
That file stops protecting closed ports once the migration is evidently over, as when you have stopped the
nsqlookupds and moved a peer to the port of one.`
	return cmd
}

func setLookupds(ctx context.Context, e *env, names []string) error {
	s, err := migrate.ToAllPeers(ctx, e.lookupd, e.nsq, names)
	if err != nil {
		return err
	}
	plan, planErr := loadDefaultPlan(s)
	e.out.Progressf("Looking for nsqlookupds among the other addresses")
	others, err := s.KeepNSQLookupds(ctx, plan)
	e.out.Progressf("")
	if err != nil {
		return err
	}
	return applySwitch(ctx, e, s, switchChecks{
		beforePrompt: func() error {
			describeOtherLookupds(e.out, others, planErr)
			return nil
		},
		afterPrompt: func() error { // An nsqlookupd that was down may have returned.
			late, err := s.KeepNSQLookupds(ctx, plan)
			if kept := slices.Concat(late.Responding, late.Listed); err == nil && len(kept) > 0 {
				e.out.Notef("Keeping %s after all, because an nsqlookupd may have returned.", text.List(kept))
			}
			return err
		},
	})
}

// loadDefaultPlan returns the migration file, if there is one. A file that cannot be read may list any address, so it
// then returns an unfinished plan with all that s would remove, along with the error.
func loadDefaultPlan(s *migrate.Switch) (migrate.Plan, error) {
	_, statErr := os.Lstat(defaultPlanFile)
	if hasFile := statErr == nil; !hasFile { // That includes a directory which this user may not enter, as after sudo.
		return migrate.Plan{}, nil
	}
	plan, err := migrate.Load(defaultPlanFile)
	if err == nil {
		return plan, nil
	}
	plan = migrate.Plan{Unfinished: true}
	for _, target := range s.Targets {
		_, remove := target.Diff()
		plan.FromTCP = append(plan.FromTCP, remove...)
	}
	return plan, err
}

func describeOtherLookupds(out *output.Printer, others migrate.OtherLookupds, planErr error) {
	const cutover = "Consumers may depend on an nsqlookupd, so only 'lookupctl migrate cutover' removes one."
	if len(others.Responding) > 0 {
		out.Notef("Keeping %s, where an nsqlookupd responds.", text.List(others.Responding))
	}
	switch {
	case len(others.Listed) == 0 && others.IsMigrationOver:
		out.Notef("%s seems outdated: a peer has one of its addresses, and none of its nsqlookupds responds.",
			defaultPlanFile)
	case len(others.Listed) == 0:
	case planErr != nil:
		out.Notef("Keeping %s, because the migration file cannot be read: %v", text.List(others.Listed), planErr)
	default:
		out.Notef("Keeping %s, which %s lists. If that migration is over, delete the file.",
			text.List(others.Listed), defaultPlanFile)
	}
	if len(others.Responding)+len(others.Listed) > 0 {
		out.Notef(cutover)
	}
	if len(others.Unreached) > 0 {
		out.Notef("Warning: this removes %s, where nothing responds to this host. "+
			"If an nsqlookupd belongs there, its consumers will find no nsqd.", strings.Join(others.Unreached, ", "))
	}
}
