package store_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/store"
)

// These are the keys of the registrations that registered makes.
const (
	topicOfP1   = "t\x00pp1:4150"
	channelOfP1 = "t\x00rc\x00p1:4150"
)

// registered is a state in which peer number 1 holds t/c for p1, and peer number 2 holds nothing for it.
func registered(t *testing.T) *world {
	w := newWorld(t)
	w.must(raiseTo(store.RepairFormat), open(nodeA, 1, "p1"), open(nodeB, 1, "p1"), register(nodeA, 1, "p1", "t", "c"))
	return w
}

// A row that cannot be read fails the view instead of giving a wrong answer.
func TestDamagedRowFailsTheView(t *testing.T) {
	t.Parallel()
	const (
		cut      = "\x80" // This number lacks its last byte.
		largest  = "\xff\xff\xff\xff\x0f"
		tooLarge = "\x80\x80\x80\x80\x10"
		sessions = "\x02\x01\x01\x01\x00\x02\x01\x01\x00"
		texts    = "\x00\x00\x00\x00\x00\x00"
		past     = "\x01\x01\x01\x01\x01" + texts
	)
	type values = []string
	p1, topic := id("p1"), store.Name{Topic: "t"}
	lookup := func(v *store.View) { v.Topic("t") }
	base := registered(t)
	for _, tt := range []struct {
		table, key string
		good       string
		bad        values
		read       func(*store.View)
	}{
		{"topics", topicOfP1, "\x00\x01" + largest, values{cut, "\x00", "\x00\x02\x01", "\x00\x01" + tooLarge}, lookup},
		{"topics", topicOfP1, "\x00\x01", values{"\x00\x01" + cut}, func(v *store.View) { v.NSQDsOf("t") }},
		{"topics", "t\x00", "\x00\x01", values{"\x00" + cut}, func(v *store.View) { v.CreatedAt(topic) }},
		{
			"producers", "p1:4150", sessions + texts + "\x01\x01",
			values{"\x02\x01", sessions + "\x7f", sessions + texts + "\x01", sessions + texts + "\x01\x01?"},
			lookup,
		},
		{"peers", "n\x00\x00\x00\x01", "a", values{""}, func(v *store.View) { v.Sessions() }},
		{"peers", "i" + string(nodeA), "\x01", values{cut}, func(v *store.View) { v.Holds(nodeA, p1, "t", "") }},
		{"peers", "oa", "\x01\x01\x01", values{"\x01\x01"}, func(v *store.View) { v.Origin("a") }},
		{"peers", "dp1:4150", "\x00", values{cut, "\x00\x01"}, lookup},
		{"peers", "e\x00\x00\x00\x00\x00\x00\x00\x01", past, values{past[1:], past + "\x01a?"}, func(v *store.View) {
			v.Past()
		}},
		{"peers", "lu", "\x01\x01p", values{"\x01"}, func(v *store.View) { v.Departure("u") }},
		{"peers", "an\x00p", "\x01\x01\x01h", values{"\x01\x01\x02h", "\x01\x01\x01h?"}, func(v *store.View) {
			v.Addresses()
		}},
		{
			"peers", "mu", "\x01\x01\x03\x00\x00\x00\x00p",
			values{"\x01\x01", "\x01\x01\x04\x00\x00\x00\x00p"},
			func(v *store.View) { v.Absence("u") },
		},
		{"peers", "c", "\x01x\x01a\x01a", values{"\x01x", "\x01x\x01a\x02a"}, func(v *store.View) { v.Members() }},
		{"peers", "T", "\x01", values{cut}, func(v *store.View) { v.LastListingChange() }},
		{"peers", "Gt\x00p", "\x01\x01\x00", values{"\x01\x01"}, func(v *store.View) { v.ChannelGaps(nil, 1) }},
		{"peers", "Ct\x00c", "\x01\x00\x00", values{"\x01\x00"}, func(v *store.View) {
			v.ShouldCreate("p", store.Name{Topic: "t", Channel: "c"}, false)
		}},
		{
			"peers", "rt\x00p", "\x01\x01\x00\x00\x00" + texts + "\x01\x01",
			values{"\x01", "\x01\x01\x00\x00\x00"},
			func(v *store.View) { v.Repairs() },
		},
	} {
		for _, value := range append(tt.bad, tt.good) {
			err := withRows(t, base, tables{tt.table: {tt.key: value}}).state.View(func(v *store.View) error {
				tt.read(v)
				return nil
			})
			if errors.Is(err, store.ErrStateDamaged) == (value == tt.good) {
				t.Errorf("%s %q = %q: error %v", tt.table, tt.key, value, err)
			}
		}
	}
}

func TestDamagedRowFailsTheUpdate(t *testing.T) {
	base := registered(t)
	base.must(createTopic("u"))
	for _, tt := range []struct {
		key, value string
		op         op
	}{
		{"uu\x00", "\x01\x01", prune("u", "", 0)},
		{"uu\x00", "\x01\x01\x00?", prune("u", "", 0)},
		{"sp1:4150\x00\x00\x00\x00\x01", "\x01", openProcess(nodeA, 2, info("p1"), 100)},
	} {
		err := withRows(t, base, tables{"peers": {tt.key: tt.value}}).state.Update(func(c *store.Change) error {
			tt.op(c)
			return nil
		})
		if !errors.Is(err, store.ErrStateDamaged) {
			t.Errorf("%q = %q: error %v", tt.key, tt.value, err)
		}
	}
}

// The other tests rely on Check, so it must notice each contradiction by itself.
func TestCheckFindsContradictions(t *testing.T) {
	t.Parallel()
	const (
		unused, absence = "\x01\x01\x00", "\x01\x01\x00\x00\x00\x00\x00p"
		gap, nsqd       = "\x01\x01\x00", "\x00\x00\x02p1\x00\x00\x00\xb6\x20\x01"
		session         = "\x01\x01\x00" // This follows the number of the peer.
		onP1, onP2      = "t\x00p1:4150", "t\x00p2:4150"
	)
	repair := func(hidden, flags byte) string { return fmt.Sprintf("\x01\x01%c%c\x00%s", hidden, flags, nsqd) }
	peers := func(key, value string) tables { return tables{"peers": {key: value}} }
	topics := func(key, value string) tables { return tables{"topics": {key: value}} }
	producer := func(peers ...string) string {
		return fmt.Sprintf("%c%s%s%s", len(peers), strings.Join(peers, session), session, nsqd)
	}
	ofP1 := func(row string) tables { return tables{"producers": {"p1:4150": row}} }
	base := registered(t)
	base.do(requireChannel("t", "c"))
	base.must(open(nodeC, 1, "p3"))
	for _, tt := range []struct {
		rows tables
		want string
	}{
		{peers("ix", "\x01"), "is another's"},
		{ofP1(producer("\x02", "\x01")), "out of order"},
		{ofP1(producer("\x01", "\x01")), "out of order"},
		{ofP1(producer("\x01", "\x04")), "unknown peer 4"},
		{tables{"producers": {"p3:4150": producer("\x03")}}, "the row of another"},
		{tables{"producers": {"p1:4150": producer("\x01", "\x02", "\x03"), "p3:4150": "\x00" + nsqd}}, "no session"},
		{peers("ut\x00c", unused), "marked as unused"},
		{peers("ut\x00x", unused), "marked as unused"},
		{peers("mt", absence), "has an absence"},
		{peers("mx", absence), "has an absence"},
		{peers("p"+onP2, "\x01\x00"), "is outdated"},
		{peers("px\x00p1:4150", "\x01\x01"), "is outdated"},
		{peers("p"+onP1, "\x01"), "bad row"},
		{peers("G"+onP1, gap), "is outdated"},
		{peers("G"+onP2, gap), "is outdated"},
		{peers("r"+onP1, repair(0, 0)), "the repair of"},
		{peers("r"+onP1, repair(1, 1)), "the repair of"},
		{peers("B"+onP1, "\x01"), "is not bare"},
		{peers("B"+onP2, "\x01"), "is not bare"},
		{peers("Ct\x00x", "\x01\x00\x00"), "has no channel"},
		{peers("Ot\x00x\x00p1:4150", "\x01\x00"), "has no channel"},
		{peers("Up1:4150\x00t\x00c", "\x01"), "the opt-out"},
		{tables{"peers": {"Up2:4150\x00t\x00c": "\x01", "Ot\x00c\x00p2:4150": "\x01\x00"}}, "the opt-out"},
		{tables{"topics": {"t\x00": "", "x\x00": "\x00"}}, "no such topic"},
		{tables{"topics": {"t\x00cc": "", "t\x00cx": "\x00"}}, "no such channel"},
		{tables{"topics": {channelOfP1: "", "t\x00qp1:4150": "\x00\x01"}}, "strange key"},
		{topics(topicOfP1, "\x00\x01\x03"), "holder 3 has no session"},
		{topics(channelOfP1, "\x00\x02"), "does not hold the topic"},
		{topics(channelOfP1, "\x01\x01"), "tombstone of a channel"},
		{topics(topicOfP1, "\x01\x01"), "tombstones lacks"},
		{tables{"tombstones": {onP1: "\x00"}}, "1 rows for 0 tombstones"},
	} {
		err := withRows(t, base, tt.rows).state.View((*store.View).Check)
		if !errors.Is(err, store.ErrStateDamaged) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%q: got %v, want %q", tt.rows, err, tt.want)
		}
	}
}
