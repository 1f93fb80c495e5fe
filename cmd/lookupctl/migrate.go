package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/internal/files"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/values"
	"github.com/lookupd/lookupd/registry"
)

// migration is the file that 'migrate plan' writes. It has what the nsqds and nsqadmins knew
// before, so that every step can be repeated and undone.
type migration struct {
	From      []string            `json:"from"`      // HTTP addresses of the nsqlookupds
	FromTCP   []string            `json:"from_tcp"`  // their TCP addresses
	To        []string            `json:"to"`        // HTTP addresses of peers
	NSQDs     map[string][]string `json:"nsqds"`     // by HTTP address: the TCP addresses that it knew
	NSQAdmins map[string][]string `json:"nsqadmins"` // by HTTP address: the HTTP addresses that it knew
}

// migrator is the command with its options.
type migrator struct {
	*options
	migration
	file string
	said map[string]bool // what views has told: a step may find it again and again
}

func (o *options) newMigrate() *cobra.Command {
	m := &migrator{options: o, said: map[string]bool{}}
	step := func(use, short string, run func(context.Context) error) *cobra.Command {
		return o.change(use, short, func(ctx context.Context, _ []string) error {
			if err := m.load(); err != nil {
				return err
			}
			if len(m.From) == 0 {
				return usageError{fmt.Errorf("%s names no nsqlookupd in \"from\": run 'lookupctl migrate plan' again", m.file)}
			}
			return run(ctx)
		})
	}
	var from, fromTCP, to, nsqadmins []string
	plan := o.command("plan", "Show what the other steps will do; changes nothing", func(ctx context.Context, _ []string) error {
		return m.plan(ctx, from, fromTCP, to, nsqadmins)
	})
	plan.Flags().Var(values.NewListFlag(&from, values.URL("4161")), "from", "HTTP addresses of all nsqlookupds, such as old1:4161,old2:4161")
	plan.Flags().Var(values.NewListFlag(&fromTCP, values.Address("4160")), "from-tcp", "TCP addresses of the nsqlookupds; needed only if no nsqd knows them any more")
	plan.Flags().Var(values.NewListFlag(&to, values.URL("4161")), "to", "HTTP addresses of lookupd peers (default those of --address)")
	plan.Flags().Var(values.NewListFlag(&nsqadmins, values.URL("4171")), "nsqadmin", "HTTP addresses of nsqadmins")
	cutover := step("cutover", "Disconnect the nsqds from the nsqlookupds", m.cutover)
	cutover.Flags().BoolVar(&o.force, "force", false, "do not compare first")
	var finish bool
	rollback := step("rollback", "Connect the nsqds to the nsqlookupds again", func(ctx context.Context) error { return m.rollback(ctx, finish) })
	rollback.Long = rollback.Short + ". They stay connected to lookupd too, so that consumers find\n" +
		"them on both sides. When all consumers have the addresses of the nsqlookupds, run it once more with --finish."
	rollback.Flags().BoolVar(&finish, "finish", false, "disconnect the nsqds from lookupd: consumers that still ask it find none")
	cmd := group("migrate", "Move from nsqlookupd to lookupd without an interruption, and back",
		plan,
		step("import", "Create the topics and channels of the nsqlookupds in lookupd", m.importNames),
		step("add", "Connect the nsqds to lookupd as well", m.add),
		step("verify", "Compare what the nsqlookupds and lookupd answer", m.verify),
		cutover,
		rollback)
	cmd.Long = cmd.Short + ".\nThe steps are plan, import, add, verify and cutover. You can repeat each one, and go back at any time with\n" +
		"rollback. plan writes a file for the other steps: keep it until you have stopped the nsqlookupds."
	cmd.PersistentFlags().StringVar(&m.file, "file", "lookupctl-migration.json", "the plan's file")
	return cmd
}

func (m *migrator) load() error {
	text, _, err := files.Read(m.file)
	if errors.Is(err, fs.ErrNotExist) {
		return usageError{fmt.Errorf("there is no plan in %s: run 'lookupctl migrate plan' first, or name its --file", m.file)}
	}
	if err != nil {
		return err
	}
	if m.migration, err = parseMigration(text); err != nil {
		return fmt.Errorf("%s: %w", m.file, err)
	}
	if len(m.To) > 0 {
		m.addresses = m.To
	}
	m.To = m.addresses
	return nil
}

// parseMigration takes a file that somebody may have edited: no key is ignored, each may be missing.
func parseMigration(text []byte) (m migration, err error) {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&m)
	var syntax *json.SyntaxError
	switch {
	case errors.As(err, &syntax):
		return m, fmt.Errorf("line %d: %w", 1+bytes.Count(text[:syntax.Offset], []byte("\n")), err)
	case errors.Is(err, io.EOF):
		return m, errors.New("the file is empty")
	case err != nil:
		return m, err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return m, errors.New("there is more after the last }")
	}
	if m.NSQDs == nil {
		m.NSQDs = map[string][]string{}
	}
	if m.NSQAdmins == nil {
		m.NSQAdmins = map[string][]string{}
	}
	for _, known := range m.NSQDs {
		m.FromTCP = union(m.FromTCP, known)
	}
	return m, nil
}

func (m *migrator) save() error {
	replace := *m.options
	replace.yes = true
	return replace.saveFile(context.Background(), m.file, func(w io.Writer) error {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "  ")
		return encoder.Encode(m.migration)
	})
}

func (m *migrator) plan(ctx context.Context, from, fromTCP, to, nsqadmins []string) error {
	if len(from) == 0 {
		return usageError{errors.New("--from is missing: give the HTTP addresses of all nsqlookupds")}
	}
	switch err := m.load(); {
	case errors.As(err, new(usageError)): // there is none yet
		m.migration = migration{NSQDs: map[string][]string{}, NSQAdmins: map[string][]string{}}
	case err != nil:
		return err
	case len(m.From) > 0 && !sameNames(m.From, from):
		return usageError{fmt.Errorf("%s is the plan of another migration, from %s. Delete the file, or choose another with --file", m.file, strings.Join(m.From, ", "))}
	}
	if len(to) > 0 {
		m.addresses = to
	}
	m.From, m.FromTCP, m.To = from, union(m.FromTCP, fromTCP), m.addresses
	old, present, err := m.views(ctx)
	if err != nil {
		return err
	}
	for _, address := range nsqadmins {
		if m.NSQAdmins[address] == nil {
			// It may refuse to say it. These are what it needs to show the same topics.
			m.NSQAdmins[address] = from
			if list, err := nsqapi.GetAddresses(ctx, address, nsqapi.NSQAdminLookupds); err == nil {
				m.NSQAdmins[address] = without(list, m.To)
			}
		}
	}
	peers, err := m.peerTCP(ctx)
	if err != nil {
		return err
	}
	there, err := m.oldNSQDs(ctx)
	if err != nil {
		return err
	}
	for _, address := range there {
		if len(m.NSQDs[address]) == 0 {
			list, err := nsqapi.GetAddresses(ctx, address, nsqapi.NSQDLookupds)
			if err != nil {
				return fmt.Errorf("nsqd %s does not answer. Run this command on a host that can reach its HTTP port: %w", address, err)
			}
			m.NSQDs[address] = without(list, peers)
			m.FromTCP = union(m.FromTCP, m.NSQDs[address])
		}
	}
	if len(m.FromTCP) == 0 {
		return usageError{errors.New("no nsqd knows the nsqlookupds: name their TCP addresses with --from-tcp")}
	}
	nsqds, err := m.findNSQDs(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(m.out, "import   creates %s in lookupd\n", plural(len(lacking(present.names, old.names.lasting())), "name"))
	fmt.Fprintf(m.out, "add      connects %s to %s as well\n", m.toConnect(ctx, nsqds, peers), strings.Join(peers, ", "))
	fmt.Fprintf(m.out, "verify   compares %s\n", plural(len(old.names), "topic"))
	fmt.Fprintf(m.out, "cutover  disconnects the nsqds from %s\n", strings.Join(m.FromTCP, ", "))
	fmt.Fprint(m.out, noQuorumChoice+"\n")
	fmt.Fprintf(m.out, "Nothing is changed yet. %s has the plan. Next: lookupctl migrate import\n", m.file)
	return nil
}

// toConnect names the nsqds that lack a peer, and tells of those that do not answer.
func (m *migrator) toConnect(ctx context.Context, nsqds, peers []string) string {
	lists, errs := nsqapi.AskAll(nsqds, func(address string) ([]string, error) { return nsqapi.GetAddresses(ctx, address, nsqapi.NSQDLookupds) })
	var lacking []string
	for i, address := range nsqds {
		switch {
		case errs[i] != nil:
			fmt.Fprintf(m.err, "nsqd %s does not answer. If it is gone for good, delete it from %s: %v\n", address, m.file, errs[i])
		case len(without(peers, lists[i])) > 0:
			lacking = append(lacking, address)
		}
	}
	if len(lacking) == 0 {
		return "no nsqd"
	}
	return plural(len(lacking), "nsqd") + " (" + firstOf(lacking) + ")"
}

func (m *migrator) importNames(ctx context.Context) error {
	old, present, err := m.views(ctx)
	if err != nil {
		return err
	}
	changes := lacking(present.names, old.names.lasting())
	m.printChanges(changes)
	if m.dryRun {
		return nil
	}
	if _, err := m.importChanges(ctx, changes); err != nil {
		return err
	}
	fmt.Fprintln(m.out, "lookupd has all topics and channels. Next: lookupctl migrate add")
	return nil
}

func (m *migrator) add(ctx context.Context) error {
	peers, err := m.peerTCP(ctx)
	if err != nil {
		return err
	}
	nsqds, err := m.findNSQDs(ctx)
	if err != nil {
		return err
	}
	with := func(added []string) func([]string) []string {
		return func(before []string) []string { return union(before, added) }
	}
	if err := m.tell(ctx, nsqds, with(peers), with(m.To), true, m.toPeers()); err != nil || m.dryRun {
		return err
	}
	fmt.Fprintf(m.out, "lookupd knows all nsqds: %d. Next: lookupctl migrate verify\n", len(nsqds))
	return nil
}

func (m *migrator) verify(ctx context.Context) error {
	topics, err := m.compare(ctx)
	if err != nil {
		return err
	}
	there, err := m.oldNSQDs(ctx)
	if err == nil && len(there) == 0 && len(m.NSQDs) > 0 {
		fmt.Fprintln(m.out, afterCutover)
		return nil
	}
	fmt.Fprintf(m.out, "Nothing is missing: lookupd returns the channels and nsqds of %s, as the nsqlookupds do.\n", plural(topics, "topic"))
	fmt.Fprintln(m.out, "Now give your consumers the addresses of lookupd. Then: lookupctl migrate cutover")
	return nil
}

const noQuorumChoice = `
By default (-on-no-quorum=error), lookups fail while a majority of the peers is down: consumers keep their
connections, but find no new nsqds. Start the peers with -on-no-quorum=stale if any surviving peer should keep
serving lookups, as one nsqlookupd does, with responses that may be out of date.
`

const afterCutover = "The nsqds use lookupd alone. You can stop the nsqlookupds once no consumer asks them. To go back: lookupctl migrate rollback"

// compare waits until lookupd returns all that the nsqlookupds do.
func (m *migrator) compare(ctx context.Context) (topics int, err error) {
	err = until(ctx, func(ctx context.Context) error {
		old, present, err := m.views(ctx)
		if err != nil {
			return err
		}
		var missing []string
		for _, c := range lacking(present.names, old.names.lasting()) { // nsqlookupd keeps ephemeral names that nobody has
			missing = append(missing, strings.TrimPrefix(c.String(), "+ "))
		}
		for _, offer := range slices.Sorted(maps.Keys(old.offers)) {
			if !present.offers[offer] {
				missing = append(missing, offer)
			}
		}
		topics = len(old.names)
		if n := len(missing); n > 0 {
			return fmt.Errorf("lookupd lacks %s that the nsqlookupds have. Run 'lookupctl migrate import' and 'lookupctl migrate add' again. If you deleted them in lookupd, run 'lookupctl migrate cutover --force':\n%s", plural(n, "item"), strings.Join(missing[:min(n, namedChanges)], "\n"))
		}
		return nil
	})
	return topics, err
}

func (m *migrator) cutover(ctx context.Context) error {
	if !m.force {
		if _, err := m.compare(ctx); err != nil {
			return err
		}
	}
	peers, err := m.peerTCP(ctx)
	if err != nil {
		return err
	}
	nsqds, err := m.findNSQDs(ctx)
	if err != nil {
		return err
	}
	only := func(list []string) func([]string) []string { return func([]string) []string { return list } }
	if err := m.tell(ctx, nsqds, only(peers), only(m.To), false, m.toPeers()); err != nil || m.dryRun {
		return err
	}
	fmt.Fprintln(m.out, afterCutover)
	return nil
}

// rollback also works when lookupd does not, or a part of it. Unless it is the end, no nsqd leaves
// lookupd: a consumer that restarts there would find nothing.
func (m *migrator) rollback(ctx context.Context, finish bool) error {
	nsqds, err := m.findNSQDs(ctx)
	if err != nil { // there may be no quorum
		m.stale = true
		nsqds, err = m.findNSQDs(ctx)
	}
	if err == nil {
		err = m.returnNames(ctx)
	}
	if err != nil {
		fmt.Fprintf(m.err, "New nsqds or topics may stay in lookupd alone. Run the command again when all answers: %v\n", err)
	}
	asBefore := func(before []string) []string { return before }
	if err := m.tell(ctx, nsqds, asBefore, asBefore, !finish, network{connected: m.connectedToOld}); err != nil || m.dryRun {
		return err
	}
	if finish {
		fmt.Fprintln(m.out, "The nsqds use the nsqlookupds alone, as before. You can stop lookupd.")
	} else {
		fmt.Fprintln(m.out, "The nsqds use the nsqlookupds again, and still lookupd. Now give your consumers the addresses of the nsqlookupds. Then: lookupctl migrate rollback --finish")
	}
	return nil
}

// returnNames creates in the nsqlookupds what was created in lookupd since.
func (m *migrator) returnNames(ctx context.Context) error {
	old, present, err := m.views(ctx)
	if err != nil {
		return err
	}
	for _, c := range lacking(old.names, present.names.lasting()) {
		fmt.Fprintln(m.out, c)
		for _, address := range m.From {
			if !m.dryRun {
				_ = nsqapi.Call(ctx, http.MethodPost, address, target{registry.Name{Topic: c.Topic, Channel: c.Channel}}.path("create"), nil, nil) // views said who does not answer
			}
		}
	}
	return nil
}

// findNSQDs returns the HTTP addresses of all nsqds: those of the plan, and those that either side
// knows, which it adds to the plan. With an error, some may be missing.
func (m *migrator) findNSQDs(ctx context.Context) ([]string, error) {
	found, _ := m.oldNSQDs(ctx) // after the cutover they may be gone
	known, err := m.nsqds(ctx)
	found = append(found, mapped(known, registry.NSQD.HTTPAddress)...)
	for _, address := range slices.AppendSeq(found, maps.Keys(m.NSQDs)) {
		if len(m.NSQDs[address]) == 0 { // it is new
			m.NSQDs[address] = m.FromTCP
		}
	}
	return slices.Sorted(maps.Keys(m.NSQDs)), errors.Join(err, m.save())
}

// tell gives each nsqd and nsqadmin the list that follows from what it knew before. With keep, they
// also keep what they know now.
func (m *migrator) tell(ctx context.Context, nsqds []string, toNSQD, toAdmin func(before []string) []string, keep bool, n network) error {
	var lists []*lookupdList
	for _, address := range nsqds {
		lists = append(lists, &lookupdList{program: address, setting: nsqapi.NSQDLookupds, addresses: toNSQD(m.NSQDs[address]), keep: keep})
	}
	for _, address := range slices.Sorted(maps.Keys(m.NSQAdmins)) {
		lists = append(lists, &lookupdList{program: address, setting: nsqapi.NSQAdminLookupds, addresses: toAdmin(m.NSQAdmins[address]), keep: keep})
	}
	if err := m.setLists(ctx, lists, n); err != nil {
		return fmt.Errorf("%w\nIf an nsqd is gone for good, delete it from %s", err, m.file)
	}
	return nil
}

// connectedToOld returns nil if an nsqlookupd knows each of these nsqds.
func (m *migrator) connectedToOld(ctx context.Context, nsqds []string) error {
	there, err := m.oldNSQDs(ctx)
	if missing := without(nsqds, there); err == nil && len(missing) > 0 {
		err = fmt.Errorf("no nsqlookupd knows these nsqds yet: %s", firstOf(missing))
	}
	return err
}

// oldNSQDs returns the nsqds that are connected to an nsqlookupd, and an error if none answers.
func (m *migrator) oldNSQDs(ctx context.Context) (addresses []string, err error) {
	all, errs := nsqapi.AskAll(m.From, func(address string) (nodes struct{ Producers []registry.ProducerInfo }, err error) {
		err = nsqapi.Call(ctx, http.MethodGet, address, "/nodes", nil, &nodes)
		return nodes, err
	})
	for _, nodes := range all {
		addresses = append(addresses, mapped(nodes.Producers, registry.ProducerInfo.HTTPAddress)...)
	}
	return addresses, noneAnswers(errs)
}

// noneAnswers takes what each nsqlookupd failed with.
func noneAnswers(errs []error) error {
	if slices.Contains(errs, nil) {
		return nil
	}
	return fmt.Errorf("no nsqlookupd answers: %w", errors.Join(errs...))
}
