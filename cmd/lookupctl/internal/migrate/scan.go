package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/backup"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// batchSize is the number of topics that are looked up concurrently. It is small because the
// nsqlookupds serve production, and each of their lookups walks the whole registry.
const batchSize = 4

// errWrongPort means that something responds at an address of --from, but not as an nsqlookupd does over HTTP.
var errWrongPort = errors.New("wrong port: --from needs the HTTP port of an nsqlookupd, which is 4161 by default")

// topicPair is one topic as both sides know it.
type topicPair struct {
	name         string
	old, current backup.Names // empty if that side lacks the topic
	oldNSQDs     []string     // the IDs that any nsqlookupd returns
	state        api.TopicState
}

// oldTopics returns the topics of the nsqlookupds. One that fails here is left out for the rest of the
// step. A later failure is an error, because it would make some of its topics look absent.
func (m *Migration) oldTopics(ctx context.Context) ([]string, error) {
	lists, errs := nsqapi.Map(m.From, func(address string) ([]string, error) { return m.NSQ.Topics(ctx, address) })
	m.sources = nil
	for i, address := range m.From {
		if nsqapi.IsTCPPort(errs[i]) || nsqapi.HasStatus(errs[i], http.StatusNotFound) {
			errs[i] = errWrongPort
		}
		if errs[i] != nil {
			m.Warn(fmt.Errorf("%s is left out: %w", address, errs[i]))
		} else {
			m.sources = append(m.sources, address)
		}
	}
	return union(slices.Concat(lists...), nil), requireOne(errs)
}

// scan looks up topics on both sides. After an error it returns the pairs of the leading topics that it has read.
func (m *Migration) scan(ctx context.Context, topics []string) (pairs []topicPair, _ error) {
	defer m.Progress(len(topics), len(topics))
	for batch := range slices.Chunk(topics, batchSize) {
		m.Progress(len(pairs), len(topics))
		read, errs := nsqapi.Map(batch, func(name string) (topicPair, error) { return m.lookup(ctx, name) })
		if err := cmp.Or(errs...); err != nil {
			return pairs, err
		}
		pairs = append(pairs, read...)
	}
	return pairs, nil
}

func (m *Migration) lookup(ctx context.Context, name string) (topicPair, error) {
	p := topicPair{name: name, old: backup.Names{}}
	for _, address := range m.sources {
		topic, found, err := m.NSQ.Lookup(ctx, address, name)
		if err != nil {
			return p, fmt.Errorf("nsqlookupd %s: %w", address, err)
		}
		if found {
			p.old[name] = union(p.old[name], topic.Channels)
		}
		for _, producer := range topic.Producers {
			p.oldNSQDs = append(p.oldNSQDs, string(producer.ID()))
		}
	}
	// Unlike /lookup, this route does not translate the addresses for this host's network.
	state, r, err := m.Lookupd.Topic(ctx, name)
	if r.Status == http.StatusNotFound {
		return p, nil
	}
	p.state, p.current = state, backup.Names{name: state.Channels}
	return p, err
}

// Difference lists the durable names that only one side has, as the changes that the other side needs.
type Difference struct {
	Import, Export []backup.Change
	Topics         int // the number of topics in the nsqlookupds
}

// Diff compares the topics and channels of both sides.
func (m *Migration) Diff(ctx context.Context) (d Difference, _ error) {
	old, err := m.oldTopics(ctx)
	if err != nil {
		return d, err
	}
	current, _, err := m.Lookupd.Topics(ctx)
	if err != nil {
		return d, err
	}
	pairs, err := m.scan(ctx, union(old, current))
	for _, p := range pairs {
		d.Import = append(d.Import, p.missingNames()...)
		d.Export = append(d.Export, backup.Creations(p.old, p.current.Durable())...)
	}
	d.Topics = len(old)
	return d, err
}

// Export creates a name in the nsqlookupds that responded to Diff.
func (m *Migration) Export(ctx context.Context, name registry.Name) error {
	_, errs := nsqapi.Map(m.sources, func(address string) (any, error) {
		if err := m.NSQ.Register(ctx, address, name); err != nil {
			return nil, fmt.Errorf("cannot create %s in %s: %w", text.Name(name), address, err)
		}
		return nil, nil
	})
	return errors.Join(errs...)
}
