package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// Unconfirmed holds channels of the nsqlookupds that were found on no nsqd. nsqlookupd never forgets a durable channel
// by itself, so such a channel may have been deleted long ago. It may also have been created in advance, and only the
// operator can tell.
type Unconfirmed struct {
	Channels []registry.Name
	// Unscanned lists the nsqds that may have the channels nevertheless, and the nsqlookupds that may know such nsqds.
	Unscanned []string
	// Spreading lists the channels that one nsqd has, while another has their topic without any.
	Spreading []registry.Name

	nsqlookupds []string
}

// Paths returns the channels as TOPIC/CHANNEL.
func (u Unconfirmed) Paths() (paths []string) {
	for _, name := range u.Channels {
		paths = append(paths, pathOf(name))
	}
	return paths
}

func pathOf(name registry.Name) string { return name.Topic + "/" + name.Channel }

const unconfirmedAdvice = `import creates them in lookupd. An nsqd then gets them with a new topic, as from nsqlookupd.
With -repair-channels, running nsqds get them too if their topic has no durable channel there. If nobody reads such a
channel, it fills the disks. To leave one out, delete it in each nsqlookupd before the import, for example:
`

const spreadingAdvice = `With -repair-channels, the other nsqd gets them after the import, and they take its
waiting messages. If they are for one host only, first create that nsqd's own channel on it.
`

// Advice returns a paragraph for each kind of channel that the operator must see, or "" if there is none.
func (u Unconfirmed) Advice() string { return u.adviseOnUnconfirmed() + u.adviseOnSpreading() }

func (u Unconfirmed) adviseOnSpreading() string {
	if len(u.Spreading) == 0 {
		return ""
	}
	return fmt.Sprintf("\nOne nsqd has these channels, and another has their topic without any:\n  %s\n%s",
		strings.Join(Unconfirmed{Channels: u.Spreading}.Paths(), "\n  "), spreadingAdvice)
}

func (u Unconfirmed) adviseOnUnconfirmed() string {
	if len(u.Channels) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\nThe nsqlookupds remember %s:\n  %s\n", u.describe(), strings.Join(u.Paths(), "\n  "))
	if len(u.Unscanned) > 0 {
		fmt.Fprintf(&b, "They may be in use nevertheless, because these could not be scanned: %s\n",
			text.List(u.Unscanned))
	}
	b.WriteString(unconfirmedAdvice)
	for _, address := range u.nsqlookupds {
		if !strings.Contains(address, "://") {
			address = "http://" + address
		}
		fmt.Fprintf(&b, "  curl -X POST %s\n", text.Quote(address+api.ChangePath("delete", u.Channels[0])))
	}
	return b.String()
}

func (u Unconfirmed) describe() string {
	if len(u.Unscanned) > 0 {
		return text.Plural(len(u.Channels), "channel") + " that no scanned nsqd has"
	}
	return text.Plural(len(u.Channels), "channel") + " that no running nsqd has"
}

// Err returns the error of an import that has withheld the channels, or nil if there are none.
func (u Unconfirmed) Err() error {
	if len(u.Channels) == 0 {
		return nil
	}
	unscanned := ""
	if len(u.Unscanned) > 0 {
		unscanned = "These could not be scanned: " + text.List(u.Unscanned) + "\n"
	}
	return fmt.Errorf("the import leaves out %s and that the plan does not name: %s\n%s"+
		"Run 'lookupctl migrate plan' again, read what it says about them, and then repeat the import",
		u.describe(), text.List(u.Paths()), unscanned)
}

// Import returns the changes that give lookupd the names of the nsqlookupds. If -repair-channels could spread them,
// it withholds the channels that it finds on no nsqd, unless the plan names them.
func (m *Migration) Import(ctx context.Context) (changes []backup.Change, withheld Unconfirmed, _ error) {
	diff, err := m.Diff(ctx)
	if err != nil {
		return nil, withheld, err
	}
	withheld, err = m.findWithheld(ctx, diff.Import)
	if err != nil {
		return nil, withheld, err
	}
	isWithheld := withheld.set()
	return slices.DeleteFunc(diff.Import, func(c backup.Change) bool { return isWithheld[c.Name()] }), withheld, nil
}

// findWithheld returns the channels among some changes that Import leaves out.
func (m *Migration) findWithheld(ctx context.Context, changes []backup.Change) (Unconfirmed, error) {
	status, _, err := m.Lookupd.Status(ctx)
	if err != nil {
		return Unconfirmed{}, err
	}
	if len(status.Peers) > 0 && health.IsRepairOff(&status) {
		return Unconfirmed{}, nil
	}
	seen := map[string]bool{}
	for _, path := range m.UnconfirmedChannels {
		seen[path] = true
	}
	unseen := slices.DeleteFunc(slices.Clone(changes), func(c backup.Change) bool { return seen[pathOf(c.Name())] })
	return m.findUnconfirmed(ctx, unseen)
}

func (u Unconfirmed) set() map[registry.Name]bool {
	names := map[registry.Name]bool{}
	for _, name := range u.Channels {
		names[name] = true
	}
	return names
}

// findUnconfirmed looks for the channels of some changes on the nsqds. It reads their statistics, because the responses
// of nsqlookupd's /lookup and /nodes do not say which nsqd has a channel.
func (m *Migration) findUnconfirmed(ctx context.Context, changes []backup.Change) (Unconfirmed, error) {
	u := Unconfirmed{nsqlookupds: m.From}
	for _, c := range changes {
		if c.Channel != "" {
			u.Channels = append(u.Channels, c.Name())
		}
	}
	if len(u.Channels) == 0 {
		return u, nil
	}
	nsqds, unscanned, err := m.connectedNSQDs(ctx)
	if err != nil {
		return u, err
	}
	var mu sync.Mutex
	found, isBare := map[registry.Name]bool{}, map[string]bool{}
	addresses := slices.Sorted(maps.Keys(nsqds))
	_, errs := nsqapi.Map(addresses, func(address string) (any, error) {
		stats, err := m.NSQ.Stats(ctx, nsqds[address], "")
		mu.Lock()
		defer mu.Unlock()
		for _, topic := range stats.Topics {
			isBare[topic.Name] = isBare[topic.Name] || !topic.HasDurableChannel()
			for _, c := range topic.Channels {
				found[registry.Name{Topic: topic.Name, Channel: c.Name}] = true
			}
		}
		return nil, err
	})
	for i, address := range addresses {
		if errs[i] != nil {
			m.Warn(fmt.Errorf("the channels of nsqd %s are unknown: %w", address, errs[i]))
			unscanned = append(unscanned, "nsqd "+address)
		}
	}
	for _, name := range u.Channels {
		if found[name] && isBare[name.Topic] {
			u.Spreading = append(u.Spreading, name)
		}
	}
	u.Channels = slices.DeleteFunc(u.Channels, func(name registry.Name) bool { return found[name] })
	u.Unscanned = union(unscanned, nil)
	return u, ctx.Err()
}

// connectedNSQDs returns the nsqds that either side lists. unknown names the nsqds of the plan that are not among them,
// and the nsqlookupds that did not respond.
func (m *Migration) connectedNSQDs(ctx context.Context) (nsqds directory, unknown []string, _ error) {
	nsqds, err := locate(ctx, m.Lookupd)
	if err != nil {
		return nil, nil, err
	}
	for _, from := range m.addOldNSQDs(ctx, nsqds) {
		unknown = append(unknown, "the nsqds of "+from)
	}
	for address := range m.NSQDs {
		if _, isListed := nsqds[address]; !isListed {
			unknown = append(unknown, "nsqd "+address)
		}
	}
	return nsqds, unknown, nil
}

// addOldNSQDs adds the nsqds of the nsqlookupds that d lacks, and returns the nsqlookupds that did not respond.
func (m *Migration) addOldNSQDs(ctx context.Context, d directory) (failed []string) {
	nodes, errs := nsqapi.Map(m.From, func(from string) ([]registry.Node, error) { return m.NSQ.Nodes(ctx, from) })
	for i, from := range m.From {
		if errs[i] != nil {
			failed = append(failed, from)
		}
	}
	for _, n := range slices.Concat(nodes...) {
		if _, isListed := d[n.HTTPAddress()]; !isListed {
			d[n.HTTPAddress()] = nsqapi.Resolver{}.Resolve(n.ProducerInfo)
		}
	}
	return failed
}
