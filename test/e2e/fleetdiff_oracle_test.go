package e2e_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/registry"
)

// diffMismatch is one way in which lookupd has behaved differently from nsqlookupd.
type diffMismatch struct {
	kind, detail string
	allowedBy    int // allowedBy is the number of the item in docs/differences.md that allows it, or 0.
}

// diffProducer is an nsqd in /lookup or /nodes.
type diffProducer struct {
	Address    string `json:"broadcast_address"`
	HTTPPort   int    `json:"http_port"`
	Topics     []string
	Tombstones []bool
}

func (p diffProducer) node() string { return fmt.Sprintf("%s:%d", p.Address, p.HTTPPort) }

// diffLookup is the response to /lookup.
type diffLookup struct {
	Channels  []string
	Producers []diffProducer
}

// diffLists holds the responses of one server to /topics and /nodes.
type diffLists struct {
	Topics    []string
	Producers []diffProducer
}

// diffFact is one thing that a server says about a topic. Sets of facts have no order (docs/differences.md, 10).
type diffFact struct {
	kind diffFactKind
	name string // name is a channel, the node of an nsqd, or "".
}

type diffFactKind string

const (
	factTopic         diffFactKind = "the topic in /topics"
	factLookup        diffFactKind = "the topic in /lookup"
	factChannel       diffFactKind = "a channel in /channels"
	factLookupChannel diffFactKind = "a channel in /lookup"
	factLookupNSQD    diffFactKind = "an nsqd in /lookup"
	factNSQD          diffFactKind = "an nsqd in /nodes"
	factTombstone     diffFactKind = "a tombstone in /nodes"
)

// get decodes the response to a GET request, unless its status is 404.
func (f *diffFleet) get(ctx context.Context, url string, into any) (found bool, _ error) {
	r, err := f.request(ctx, http.MethodGet, url)
	if err != nil || !r.found {
		return false, err
	}
	return true, json.Unmarshal(r.body, into)
}

func (f *diffFleet) readLists(ctx context.Context, server string) (lists diffLists, err error) {
	if _, err = f.get(ctx, server+"/topics", &lists); err == nil {
		_, err = f.get(ctx, server+"/nodes", &lists)
	}
	return lists, err
}

// compare compares each peer with nsqlookupd, and returns the topics with differences that are not allowed.
func (f *diffFleet) compare(t *testing.T, topics []*diffTopic) []*diffTopic {
	t.Helper()
	servers, lists := append(f.peerURLs(), f.nsqlookupd), map[string]diffLists{}
	for _, server := range servers {
		var err error
		lists[server], err = f.readLists(within(t, patience), server)
		must(t, err)
	}
	forEachDiffTopic(topics, func(d *diffTopic) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		d.differences = nil
		facts := make([]map[diffFact]bool, len(servers))
		for i, server := range servers {
			var err error
			if facts[i], err = d.readFacts(ctx, server, lists[server]); err != nil {
				d.differences = []diffMismatch{{kind: "a read failed", detail: err.Error()}}
				return
			}
		}
		for i, p := range f.cluster.Peers {
			if i == 0 {
				d.differences = d.judge(facts[i], facts[diffPeers])
			} else if !maps.Equal(facts[i], facts[0]) {
				detail := fmt.Sprintf("peer %s has %v, and the first has %v", p.Name(), facts[i], facts[0])
				d.differences = append(d.differences, diffMismatch{kind: "the peers disagree", detail: detail})
			}
		}
	})
	return slices.DeleteFunc(slices.Clone(topics), func(d *diffTopic) bool {
		return !slices.ContainsFunc(d.differences, func(m diffMismatch) bool { return m.allowedBy == 0 })
	})
}

// readFacts returns all that a server says about the topic.
func (d *diffTopic) readFacts(ctx context.Context, server string, lists diffLists) (map[diffFact]bool, error) {
	var lookup, channels diffLookup
	found, err := d.fleet.get(ctx, server+"/lookup"+d.query(), &lookup)
	if err != nil {
		return nil, err
	}
	if _, err := d.fleet.get(ctx, server+"/channels"+d.query(), &channels); err != nil {
		return nil, err
	}
	facts := map[diffFact]bool{{factTopic, ""}: slices.Contains(lists.Topics, d.name), {factLookup, ""}: found}
	for _, channel := range channels.Channels {
		facts[diffFact{factChannel, channel}] = true
	}
	for _, channel := range lookup.Channels {
		facts[diffFact{factLookupChannel, channel}] = true
	}
	for _, p := range lookup.Producers {
		facts[diffFact{factLookupNSQD, p.node()}] = true
	}
	for _, p := range lists.Producers {
		if i := slices.Index(p.Topics, d.name); i >= 0 {
			facts[diffFact{factNSQD, p.node()}], facts[diffFact{factTombstone, p.node()}] = true, p.Tombstones[i]
		}
	}
	maps.DeleteFunc(facts, func(_ diffFact, holds bool) bool { return !holds })
	return facts, nil
}

// judge returns the differences between the facts of lookupd and those of nsqlookupd.
func (d *diffTopic) judge(got, want map[diffFact]bool) (all []diffMismatch) {
	add := func(verb string, f diffFact, allowedBy int) {
		kind := "durable topic"
		if registry.IsEphemeral(d.name) {
			kind = "ephemeral topic"
		}
		name := f.name
		if p := d.placement(name); p != nil {
			name = p.Name()
		}
		name = cmp.Or(name, d.name)
		all = append(all, diffMismatch{fmt.Sprintf("%s: lookupd %s %s", kind, verb, f.kind), name, allowedBy})
	}
	for f := range got {
		if !want[f] {
			add("adds", f, d.allowsExtra(f, got, want))
		}
	}
	for f := range want {
		if !got[f] {
			add("lacks", f, d.allowsMissing(f, got))
		}
	}
	return all
}

// allowsExtra returns the item of docs/differences.md that allows lookupd alone to have a fact, or 0.
func (d *diffTopic) allowsExtra(f diffFact, got, want map[diffFact]bool) int {
	// An ephemeral topic stays listed for a durable channel that an operator has created in the lookup servers. The
	// channels that only nsqds have created were deleted with the topic, and must not keep it.
	isKept := false
	for channel := range d.requested {
		isKept = isKept || registry.IsEphemeral(d.name) && got[diffFact{factChannel, channel}]
	}
	// They do keep a topic that an operator has created again, until an nsqd has registered it. An nsqd that lags sends
	// UNREGISTER in place of the REGISTER of a name that it has deleted meanwhile.
	for channel := range d.withdrawn {
		isKept = isKept || registry.IsEphemeral(d.name) && d.requested[""] && d.awaitsNSQD &&
			!registry.IsEphemeral(channel) && got[diffFact{factChannel, channel}]
	}
	switch f.kind {
	case factTopic, factLookup:
		if isKept {
			return 3
		}
	case factLookupChannel:
		if isKept && want[diffFact{factChannel, f.name}] {
			return 3
		}
	case factLookupNSQD:
		if tombstone := (diffFact{factTombstone, f.name}); want[tombstone] && !got[tombstone] {
			return d.allowsMissing(tombstone, got)
		}
	}
	return 0
}

// allowsMissing returns the item of docs/differences.md that allows lookupd to lack a fact, or 0.
func (d *diffTopic) allowsMissing(f diffFact, got map[diffFact]bool) int {
	switch f.kind {
	case factTopic, factLookup, factChannel, factLookupChannel:
		// nsqlookupd keeps an ephemeral channel if the last command about it is the UNREGISTER of its topic.
		if registry.IsEphemeral(f.name) && !d.isRegistered(f.name) {
			return 3
		}
		// An ephemeral topic is removed with its last nsqd, and so are the channels that nsqds have deleted with it.
		// The UNREGISTER may be committed after an operator has created the name again.
		if registry.IsEphemeral(d.name) && d.withdrawn[""] && d.withdrawn[f.name] && !d.isRegistered(f.name) {
			return 3
		}
		// A name is never created if its nsqd deletes it while the REGISTER is queued.
		if d.withdrawn[f.name] && !d.isRegistered(f.name) && !d.committed[f.name] && !d.requested[f.name] &&
			!registry.IsEphemeral(f.name) {
			return 5
		}
	case factTombstone:
		// A tombstone applies only to a registration that is committed.
		if p := d.placement(f.name); p != nil && !p.tombstoneIsFirm && got[diffFact{factNSQD, f.name}] {
			return 6
		}
	}
	return 0
}

// isRegistered reports whether the commands of any nsqd have left it with a channel, or with the topic if channel is
// "". That can differ from what the nsqd has, because nsqd does not always send its commands in order.
func (d *diffTopic) isRegistered(channel string) bool {
	return slices.ContainsFunc(d.nsqds, func(p *diffPlacement) (registered bool) {
		for _, c := range p.sent {
			if c.verb == "REGISTER" {
				registered = registered || channel == "" || c.Channel == channel
			} else if c.Channel == "" || c.Channel == channel {
				registered = false
			}
		}
		return registered
	})
}

// placement returns the topic's state on the nsqd with a node name, or nil.
func (d *diffTopic) placement(node string) *diffPlacement {
	for _, p := range d.nsqds {
		if p.node() == node {
			return p
		}
	}
	return nil
}
