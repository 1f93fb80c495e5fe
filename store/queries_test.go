package store_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/storetest"
)

// Queries read only a few rows. After any commands, they must agree with a scan of the whole registry.
func TestQueriesAgreeWithAScan(t *testing.T) {
	t.Parallel()
	for seed := range 8 {
		w, log := newWorld(t), newRandomLog(seed)
		w.must(raiseTo(store.RepairFormat))
		for range 40 {
			w.doAll(log.entries(w, 4, func(*store.Change, registry.Result) {})...)
			w.view(func(v *store.View) error {
				compareTopicsWithScan(t, v)
				compareNSQDsWithScan(t, v)
				if t.Failed() {
					return fmt.Errorf("seed %d, index %d:\n%s", seed, w.index, dump(v))
				}
				return nil
			})
		}
	}
}

// hiddenBy returns the reasons for which lookups should omit a registration, and the one that operators are told.
func hiddenBy(v *store.View, r storetest.Registration) (reasons store.Reasons, state registry.NSQDState) {
	p := r.Producer.ID()
	_, sessions, _ := v.Producer(p)
	isHeard := func(s registry.SessionState) bool { return !s.Suspended && slices.Contains(r.Holders, s.ID.Node) }
	hides := func(repair registry.Repair) bool {
		return repair.Hidden && repair.Topic == r.Topic && repair.NSQD.ID() == p
	}
	state = registry.IsFound
	if slices.ContainsFunc(v.Repairs(), hides) {
		reasons, state = reasons|store.ByRepair, registry.IsRepairing
	}
	if !slices.ContainsFunc(sessions, isHeard) {
		reasons, state = reasons|store.BySilence, registry.IsSilent
	}
	if v.IsDrained(p) {
		reasons, state = reasons|store.ByDrain, registry.IsDrained
	}
	if r.Tombstoned {
		reasons, state = reasons|store.ByTombstone, registry.IsTombstoned
	}
	return reasons, state
}

func compareTopicsWithScan(t *testing.T, v *store.View) {
	mostChannels := 0
	for topic := range v.TopicsFrom("") {
		expect(t, "CountChannels of "+topic, v.CountChannels(topic), len(v.Channels(topic)))
		mostChannels = max(mostChannels, len(v.Channels(topic)))
		var nsqds []store.TopicNSQD
		var wantReasons, reasons []store.Reasons
		var wantListed, listed []registry.ProducerInfo
		tombstones := 0
		for _, r := range storetest.Registrations(v) {
			if r.Topic != topic || r.Channel != "" {
				continue
			}
			hidden, state := hiddenBy(v, r)
			expect(t, "IsListed in "+topic, v.IsListed(r.Producer.ID(), topic), hidden == 0)
			draining := slices.Contains(v.Drained(), r.Producer.ID())
			nsqds = append(nsqds, store.TopicNSQD{ProducerInfo: r.Producer, State: state, Draining: draining})
			wantReasons = append(wantReasons, hidden&^store.ByDrain)
			if state == registry.IsFound {
				wantListed = append(wantListed, r.Producer)
			}
			if r.Tombstoned {
				tombstones++
			}
		}
		for l := range v.Listings(store.ByDrain, topic) {
			reasons = append(reasons, l.Hidden)
		}
		for _, encoded := range v.AppendListed(nil, topic) {
			if nsqd, ok := v.DecodeInfo(encoded); ok {
				listed = append(listed, nsqd)
			}
		}
		expect(t, "NSQDsOf "+topic, v.NSQDsOf(topic), nsqds)
		expect(t, "Listings of "+topic, reasons, wantReasons)
		expect(t, "AppendListed of "+topic, listed, wantListed)
		expect(t, "CountTombstones of "+topic, v.CountTombstones(topic), tombstones)
	}
	expect(t, "MostChannels", v.MostChannels(), mostChannels)
}

func compareNSQDsWithScan(t *testing.T, v *store.View) {
	var nodes []registry.Node
	hasSession := map[registry.NodeID]bool{}
	for _, nsqd := range v.Producers() {
		p, node := nsqd.ID(), registry.Node{ProducerInfo: nsqd}
		var topics []string
		names := 0
		for _, r := range storetest.Registrations(v) {
			if r.Producer.ID() != p {
				continue
			}
			expect(t, "Holds", v.Holds(nodeB, p, r.Topic, r.Channel), slices.Contains(r.Holders, nodeB))
			if r.Channel != "" {
				continue
			}
			topics, names = append(topics, r.Topic), names+1+len(v.Channels(r.Topic))
			if hidden, _ := hiddenBy(v, r); hidden&store.BySilence == 0 {
				node.Topics = append(node.Topics, r.Topic)
				node.Tombstones = append(node.Tombstones, r.Tombstoned || v.IsDrained(p))
			}
		}
		expect(t, "IndexedTopics", v.IndexedTopics(p), topics)
		for _, topic := range v.Topics() {
			expect(t, "HasRegistered", v.HasRegistered(p, topic), slices.Contains(topics, topic))
		}
		for _, most := range []int{1, 2, 3, 100} {
			expect(t, fmt.Sprint("CountNames up to ", most), v.CountNames(p, most), min(names, most))
		}
		_, sessions, _ := v.Producer(p)
		for _, s := range sessions {
			hasSession[s.ID.Node] = true
		}
		if slices.ContainsFunc(sessions, func(s registry.SessionState) bool { return !s.Suspended }) {
			nodes = append(nodes, node)
		}
	}
	expect(t, "Nodes", v.Nodes(), nodes)
	expect(t, "ActiveProducers", v.ActiveProducers(), len(nodes))
	for _, node := range []registry.NodeID{nodeA, nodeB, nodeC} {
		expect(t, "HasSession", v.HasSession(node), hasSession[node])
	}
}

func TestNSQDsAtSelectsByPeerAndEpoch(t *testing.T) {
	w := newWorld(t)
	openIn := func(node registry.NodeID, epoch uint64, host string) op {
		return func(c *store.Change) registry.Result {
			return c.OpenSession(registry.SessionID{Node: node, Epoch: epoch, Seq: 1}, info(host))
		}
	}
	w.must(openIn(nodeA, 256, "p1"), openIn(nodeA, 2, "p2"), openIn(nodeB, 1, "p2"), openIn(nodeA, 1, "p3"))
	w.must(openIn(nodeA, 257, "p3"))
	for _, tt := range []struct {
		node        registry.NodeID
		beforeEpoch uint64
		want        []registry.ProducerID
	}{
		{nodeA, 0, []registry.ProducerID{id("p2"), id("p1"), id("p3")}},
		{nodeA, 2, nil},
		{nodeA, 3, []registry.ProducerID{id("p2")}},
		{nodeA, 257, []registry.ProducerID{id("p2"), id("p1")}},
		{nodeB, 0, []registry.ProducerID{id("p2")}},
		{nodeC, 0, nil},
	} {
		collect := func(v *store.View) []registry.ProducerID {
			return slices.Collect(v.NSQDsAt(tt.node, tt.beforeEpoch))
		}
		expect(t, fmt.Sprint(tt.node, " before epoch ", tt.beforeEpoch), query(w, collect), tt.want)
	}
}

func TestOffersCanBeReadInPages(t *testing.T) {
	w := offering(t)
	var want []store.Offer
	for _, r := range query(w, storetest.Registrations) {
		name := store.Name{Topic: r.Topic, Channel: r.Channel}
		want = append(want, store.Offer{Name: name, Producer: r.Producer.ID(), Tombstoned: r.Tombstoned})
	}
	for i, last := range append([]store.Offer{{}}, want...) {
		page := query(w, func(v *store.View) (page []store.Offer) {
			v.OffersAfter(last, func(o store.Offer) bool {
				page = append(page, o)
				return len(page) < 2
			})
			return page
		})
		expect(t, fmt.Sprint("the page after ", last), page, want[i:min(i+2, len(want))])
	}
}

func TestProducersCanBeReadInPages(t *testing.T) {
	w := offering(t)
	w.must(open(nodeA, 1, "a"), open(nodeA, 1, "z"))
	for _, tt := range []struct{ prefix, after, want string }{
		{"", "", "[a p1]"},
		{"", "p2:4150", "[p3 z]"},
		{"p", "", "[p1 p2]"},
		{"p", "p1:4150", "[p2 p3]"},
		{"p", "p2:5000", "[p3]"},
		{"q", "", "[]"},
	} {
		page := query(w, func(v *store.View) (hosts []string) {
			add := func(p registry.ProducerInfo, _ []registry.SessionState) bool {
				hosts = append(hosts, p.BroadcastAddress)
				return len(hosts) < 2
			}
			v.ProducersAfter(tt.prefix, registry.ProducerID(tt.after), add)
			return hosts
		})
		expect(t, fmt.Sprintf("prefix %q after %q", tt.prefix, tt.after), page, tt.want)
	}
}

func TestTopicsCanBeReadInPages(t *testing.T) {
	w := offering(t)
	for first, want := range map[string]string{"": "[empty s]", "f": "[s t]", "s": "[s t]", "s\x00": "[t]", "u": "[]"} {
		page := query(w, func(v *store.View) (topics []string) {
			for topic := range v.TopicsFrom(first) {
				if topics = append(topics, topic); len(topics) == 2 {
					break
				}
			}
			return topics
		})
		expect(t, fmt.Sprintf("topics from %q", first), page, want)
	}
}
