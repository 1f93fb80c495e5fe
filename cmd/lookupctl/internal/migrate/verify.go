package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// view is what one side returns for all topics.
type view struct {
	names backup.Names
	nsqds map[string][]string // IDs by topic
}

func newView() view { return view{names: backup.Names{}, nsqds: map[string][]string{}} }

// add looks up the topics and merges them into v, unless a lookup fails.
func (v view) add(names []string, lookup func(string) (registry.Topic, error)) error {
	topics, errs := nsqapi.Map(names, lookup)
	if err := cmp.Or(errs...); err != nil {
		return err
	}
	for i, name := range names {
		v.names[name] = union(v.names[name], topics[i].Channels)
		for _, p := range topics[i].Producers {
			v.nsqds[name] = append(v.nsqds[name], string(p.ID()))
		}
	}
	return nil
}

// views returns the merged view of the nsqlookupds, and the view of lookupd.
func (m *Migration) views(ctx context.Context) (old, current view, err error) {
	old, current = newView(), newView()
	var errs []error
	for _, address := range m.From {
		names, err := m.NSQ.Topics(ctx, address)
		err = cmp.Or(err, old.add(names, func(name string) (registry.Topic, error) {
			topic, _, err := m.NSQ.Lookup(ctx, address, name)
			return topic, err
		}))
		if errs = append(errs, err); err != nil {
			m.Warn(fmt.Errorf("%s is left out: %w", address, err))
		}
	}
	names, _, err := m.Lookupd.Topics(ctx)
	if err := cmp.Or(requireOne(errs), err); err != nil {
		return old, current, err
	}
	return old, current, current.add(names, func(name string) (registry.Topic, error) {
		topic, r, err := m.Lookupd.Lookup(ctx, name, "")
		if r.Status == http.StatusNotFound { // The topic was deleted after it was listed.
			err = nil
		}
		return topic, err
	})
}

// Verify waits until lookupd returns all that the nsqlookupds return, and reports the number of topics.
func (m *Migration) Verify(ctx context.Context) (topics int, err error) {
	err = retry(ctx, connectTimeout, func(ctx context.Context) error {
		old, current, err := m.views(ctx)
		if err != nil {
			return err
		}
		var missing []string
		for _, c := range backup.Creations(current.names, old.names.Durable()) {
			missing = append(missing, strings.TrimPrefix(c.String(), "+ "))
		}
		for _, topic := range slices.Sorted(maps.Keys(old.nsqds)) {
			for _, id := range subtract(union(old.nsqds[topic], nil), current.nsqds[topic]) {
				missing = append(missing, fmt.Sprintf("nsqd %s of topic %s", id, topic))
			}
		}
		if topics = len(old.names); len(missing) == 0 {
			return nil
		}
		return fmt.Errorf("lookupd lacks %s that the nsqlookupds have. Run 'lookupctl migrate import' and "+
			"'lookupctl migrate add' again. If you deleted them in lookupd, "+
			"run 'lookupctl migrate cutover --force':\n%s",
			text.Plural(len(missing), "item"), strings.Join(missing[:min(len(missing), 20)], "\n"))
	})
	return topics, err
}
