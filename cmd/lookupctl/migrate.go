package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/internal/values"
)

const defaultPlanFile = "lookupctl-migration.json"

const afterCutover = "The nsqds use lookupd alone. You can stop the nsqlookupds once no consumer asks them. " +
	"To go back: lookupctl migrate rollback"

// migrateCommand holds the flags of the migrate commands, and the migration that they run.
type migrateCommand struct {
	*env
	migration                    migrate.Migration
	from, fromTCP, to, nsqadmins []string
	force, finish, ignoreClients bool
}

func newMigrate(e *env) *cobra.Command {
	c := &migrateCommand{env: e}
	step := func(use, short string, run func(context.Context) error) *cobra.Command {
		return e.change(use, short, func(ctx context.Context, _ *env, _ []string) error {
			switch file, err := c.migration.File, c.load(); {
			case errors.Is(err, fs.ErrNotExist):
				return usage.Errorf("there is no plan in %s: run 'lookupctl migrate plan' first, or name its --file",
					file)
			case err != nil:
				return err
			case len(c.migration.From) == 0:
				return usage.Errorf(`%s names no nsqlookupd in "from": run 'lookupctl migrate plan' again`, file)
			}
			return run(ctx)
		})
	}
	plan := e.command("plan", "Show what the other steps will do; changes nothing", c.plan)
	f := plan.Flags()
	f.Var(values.NewListFlag(&c.from, values.URL("4161")), "from", "HTTP addresses of all nsqlookupds")
	f.Var(values.NewListFlag(&c.fromTCP, values.Address("4160")), "from-tcp",
		"TCP addresses of the nsqlookupds; needed only if no nsqd knows them any more")
	f.Var(values.NewListFlag(&c.to, values.URL("4161")), "to", "HTTP addresses of lookupd peers (default --address)")
	f.Var(values.NewListFlag(&c.nsqadmins, values.URL("4171")), "nsqadmin", "HTTP addresses of nsqadmins")
	cutover := step("cutover", "Disconnect the nsqds from the nsqlookupds", c.cutover)
	cutover.Long = cutover.Short + `. It changes nothing and fails if an nsqd has a consumer that was not seen
to use lookupd, or if it cannot tell.`
	cutover.Flags().BoolVar(&c.force, "force", false, "do not compare first")
	rollback := step("rollback", "Connect the nsqds to the nsqlookupds again", c.rollback)
	rollback.Long = rollback.Short + `. They stay connected to lookupd too, so that consumers find
them on both sides. When all consumers have the addresses of the nsqlookupds, run it once more with --finish.
That changes nothing and fails if a client still polls lookupd, or if it cannot tell. To find out, it may wait for up
to 10 minutes.`
	rollback.Flags().BoolVar(&c.finish, "finish", false, "disconnect the nsqds from lookupd, whose consumers lose them")
	for _, step := range []*cobra.Command{cutover, rollback} {
		step.Flags().BoolVar(&c.ignoreClients, "ignore-clients", false,
			"disconnect the nsqds even if clients may not have moved")
	}
	cmd := group("migrate", "Move from nsqlookupd to lookupd without an interruption, and back", plan,
		step("import", "Create the topics and channels of the nsqlookupds in lookupd", c.importNames),
		step("add", "Connect the nsqds to lookupd as well", c.add),
		step("verify", "Compare what the nsqlookupds and lookupd return", c.verify), cutover, rollback)
	cmd.Long = cmd.Short + `.
The steps are plan, import, add, verify and cutover. You can repeat each one, and go back at any time with
rollback. plan writes a file for the other steps: keep it until you have stopped the nsqlookupds.`
	cmd.PersistentFlags().StringVar(&c.migration.File, "file", defaultPlanFile, "the plan's file")
	return cmd
}

// load reads the plan, and points the client at the plan's peers unless --address was given.
func (c *migrateCommand) load() (err error) {
	m := &c.migration
	if m.Plan, err = migrate.Load(m.File); len(c.to) > 0 {
		m.To = c.to
	} else if len(m.To) == 0 {
		m.To = c.lookupd.Addresses
	}
	if !c.addressGiven || len(c.to) > 0 {
		c.lookupd.Addresses = m.To
	}
	m.Progress = func(done, total int) {
		if done == total {
			c.out.Progressf("")
		} else if done%100 == 0 {
			c.out.Progressf("Compared %d of %d topics", done, total)
		}
	}
	m.Lookupd, m.NSQ = c.lookupd, c.nsq
	m.Warn = func(err error) { c.out.NoteOnce(err.Error(), err.Error()) }
	return err
}

func (c *migrateCommand) save(ctx context.Context) error {
	if c.dryRun {
		return nil
	}
	return c.out.ReplaceFile(ctx, c.migration.File, c.migration.Encode)
}

func (c *migrateCommand) plan(ctx context.Context, _ *env, _ []string) error {
	if len(c.from) == 0 {
		return usage.Errorf("--from is missing: give the HTTP addresses of all nsqlookupds")
	}
	if err := c.load(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s, err := c.migration.Prepare(ctx, c.from, c.fromTCP, c.nsqadmins)
	if err != nil {
		return err
	}
	status, _, err := c.lookupd.Status(ctx)
	if err != nil {
		return err
	}
	// Nothing may fail between saving and printing, because the file says which channels the operator has seen.
	if err := c.save(ctx); err != nil {
		return err
	}
	nsqds := "no nsqd"
	if len(s.NSQDs) > 0 {
		nsqds = text.Plural(len(s.NSQDs), "nsqd") + " (" + text.List(s.NSQDs) + ")"
	}
	c.out.Linef("import   creates %s in lookupd", countNames(s.Names))
	c.out.Linef("add      connects %s to %s as well", nsqds, text.List(s.Peers))
	c.out.Linef("verify   compares %s", text.Plural(s.Topics, "topic"))
	c.out.Linef("cutover  disconnects the nsqds from %s\n%s%s", text.List(c.migration.FromTCP),
		migrate.Advice(status.Peers), s.Unconfirmed.Advice())
	if len(s.NSQDs) > 0 && !health.IsRepairOff(&status) { // Without -repair-channels, verify does not report it.
		c.out.Linef("Whether the peers reach the nsqds is unknown until add has connected them. verify reports it.")
	}
	c.warnOfUnprotected(ctx)
	return c.out.Messagef("Nothing is changed yet. %s has the plan. Next: lookupctl migrate import", c.migration.File)
}

func (c *migrateCommand) importNames(ctx context.Context) error {
	changes, withheld, err := c.migration.Import(ctx)
	if err != nil {
		return err
	}
	if len(changes) > 0 || len(withheld.Channels) == 0 { // Otherwise "Nothing differs" would be wrong.
		printChanges(c.out, changes)
	}
	if c.dryRun {
		return withheld.Err()
	}
	err = c.migration.AsAdmin(func(lookupd *client.Client) error { return applyChanges(ctx, c.env, lookupd, changes) })
	if err := errors.Join(err, withheld.Err()); err != nil {
		return err
	}
	return c.out.Messagef("lookupd has all topics and channels. Next: lookupctl migrate add")
}

func (c *migrateCommand) add(ctx context.Context) error {
	s, err := c.migration.Add(ctx)
	if err != nil {
		return err
	}
	c.migration.Unfinished = true
	if err := c.apply(ctx, s, switchChecks{}); err != nil {
		return err
	}
	c.printDone(fmt.Sprintf("lookupd knows all nsqds: %d. Next: lookupctl migrate verify", len(c.migration.NSQDs)))
	c.warnOfUnprotected(ctx)
	return nil
}

func (c *migrateCommand) verify(ctx context.Context) error {
	ctx, cancel := c.limitWait(ctx)
	defer cancel()
	topics, err := c.migration.Verify(ctx)
	if err != nil {
		return err
	}
	c.warnOfUnprotected(ctx)
	if c.migration.IsCutOver(ctx) {
		return c.out.Messagef(afterCutover)
	}
	return c.out.Messagef(`Nothing is missing: lookupd returns the channels and nsqds of %s, as the nsqlookupds do.
Now give your consumers the addresses of lookupd. Then: lookupctl migrate cutover`, text.Plural(topics, "topic"))
}

// cutover applies --timeout to all that precedes the change, and anew after a prompt, which can be open for hours. The
// change itself runs to its end, so that no deadline leaves the nsqds' lists half changed.
func (c *migrateCommand) cutover(ctx context.Context) error {
	checkCtx, cancel := c.limitWait(ctx)
	defer cancel()
	if err := c.compare(checkCtx); err != nil {
		return err
	}
	s, err := c.migration.Cutover(checkCtx)
	if err != nil {
		return err
	}
	err = c.apply(ctx, s, switchChecks{
		beforePrompt: func() error {
			c.warnOfUnprotected(checkCtx)
			return c.checkConsumersInTime(checkCtx, s)
		},
		afterPrompt: func() error {
			ctx, cancel := c.limitWait(ctx)
			defer cancel()
			if err := c.compare(ctx); err != nil {
				return err
			}
			if err := c.migration.CheckCoverage(ctx, s); err != nil || c.ignoreClients {
				return err
			}
			return c.checkConsumersInTime(ctx, s)
		},
	})
	if err != nil {
		return err
	}
	c.migration.Unfinished = false
	if err := c.save(ctx); err != nil {
		c.out.Notef("The cutover is complete, but the plan cannot record that: %v", err)
	}
	c.printDone(afterCutover)
	return nil
}

// checkConsumersInTime is the last check of a cutover. It also fails if --timeout has passed, because an nsqd that was
// not read in time would otherwise pass for one that is down.
func (c *migrateCommand) checkConsumersInTime(ctx context.Context, s *migrate.Switch) error {
	err := c.checkConsumers(ctx, s)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("timed out after %v, and no nsqd was changed: give a longer --timeout", c.timeout)
	}
	return err
}

// compare fails if lookupd lacks something that the nsqlookupds have, unless --force was given.
func (c *migrateCommand) compare(ctx context.Context) error {
	if c.force {
		return nil
	}
	_, err := c.migration.Verify(ctx)
	return err
}

// coverageTimeout exceeds the time in which peers give up on an nsqd that drops their packets.
const coverageTimeout = 5 * time.Second

// warnOfUnprotected names the nsqds that wait for commits, or that channel repair does not cover.
func (c *migrateCommand) warnOfUnprotected(ctx context.Context) {
	isChecking := func(p api.PeerStatus) bool { return p.Coverage != nil && p.Coverage.Unchecked > 0 }
	deadline := time.Now().Add(coverageTimeout)
	status, _, err := c.lookupd.Status(ctx)
	for err == nil && slices.ContainsFunc(status.Peers, isChecking) && time.Now().Before(deadline) {
		periodic.Sleep(ctx, pollInterval)
		status, _, err = c.lookupd.Status(ctx)
	}
	if err != nil {
		c.out.Notef("Cannot tell whether the peers reach all nsqds: %v", err)
		return
	}
	for _, f := range health.Unprotected(status) {
		if f.Level == api.LevelUnknown {
			c.out.NoteOnce(f.What, fmt.Sprintf("Cannot tell whether the peers reach all nsqds (%s).", f.What))
			continue
		}
		c.out.Notef("Warning: %s", f.What)
		if f.Next != "" {
			c.out.NoteOnce(f.Next, "  -> "+f.Next)
		}
	}
}

func (c *migrateCommand) rollback(ctx context.Context) error {
	s, incomplete := c.migration.Rollback(ctx, c.finish)
	// prepare runs again after the prompt of the last step, because what it misses then is lost with lookupd.
	prepare := func() error {
		if c.finish {
			if err := c.checkRemainingClients(ctx, s); err != nil {
				return err
			}
		}
		if c.finish && incomplete == nil {
			if err := c.migration.CheckCoverage(ctx, s); err != nil {
				return err
			}
		}
		if incomplete == nil {
			incomplete = c.export(ctx)
		}
		if incomplete != nil { // Reconnecting the nsqds matters more, so the step continues.
			c.out.NoteOnce("incomplete", fmt.Sprintf(
				"New nsqds or topics may stay in lookupd alone. Retry when all servers are reachable: %v", incomplete))
		}
		return nil
	}
	checks := switchChecks{beforePrompt: prepare}
	if c.finish {
		checks.afterPrompt = prepare
	}
	c.migration.Unfinished = true
	switch err := c.apply(ctx, s, checks); {
	case err != nil:
		return err
	case c.finish && incomplete != nil:
		c.printDone("The nsqds of the plan use the nsqlookupds alone, as before. " +
			"Others may be missing: before you stop lookupd, " +
			"check the settings of each nsqd that was started after the cutover.")
	case c.finish:
		c.printDone("The nsqds use the nsqlookupds alone, as before. You can stop lookupd.")
	default:
		c.printDone("The nsqds use the nsqlookupds again, and still lookupd. " +
			"Now give your consumers the addresses of the nsqlookupds. Then: lookupctl migrate rollback --finish")
	}
	return nil
}

// export creates the names that only lookupd has in the nsqlookupds. It stops at the first failure, so that a rollback
// does not wait for further timeouts.
func (c *migrateCommand) export(ctx context.Context) error {
	diff, err := c.migration.Diff(ctx)
	for _, change := range diff.Export {
		if !c.dryRun {
			if failed := c.migration.Export(ctx, change.Name()); failed != nil {
				return errors.Join(err, failed)
			}
		}
		c.out.Linef("%s", change)
	}
	return err
}

// apply saves the plan, so that a rollback finds every nsqd that is about to change, and then applies s.
func (c *migrateCommand) apply(ctx context.Context, s *migrate.Switch, checks switchChecks) error {
	if err := c.save(ctx); err != nil && s.IsRollback() {
		c.out.Notef("The rollback continues, although the plan cannot be saved: %v", err)
	} else if err != nil {
		return err
	}
	err := applySwitch(ctx, c.env, s, checks)
	if errors.Is(err, errNotConfirmed) && s.HasFailedNSQD() {
		return fmt.Errorf("%w\nIf an nsqd is gone for good, delete it from %s", err, c.migration.File)
	}
	return err
}

// printDone says what a step has achieved, unless it was a dry run.
func (c *migrateCommand) printDone(sentence string) {
	if !c.dryRun {
		c.out.Linef("%s", sentence)
	}
}
