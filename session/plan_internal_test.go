package session

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Each case is a queued change, and what the registry adds to it.
func TestWhatTheRegistrySaysAboutAChange(t *testing.T) {
	type setting struct{ diskLow, elsewhere, oldFormat bool }
	each(t, map[setting]map[string]string{
		{}: {
			"held": "exists held", "t/c": "exists", "new": "", "gone @3": "deleted", "gone @4": "",
			"t unconfirmed": "exists",

			"new replay": "obsolete", "t/c replay": "exists", "new# replay": "", "new#/c replay": "",
			"e#/c replay": "obsolete", "gone#/c replay": "deleted obsolete", "gone# replay": "deleted",
			"t/gone# replay": "deleted", "new replay relisted": "", "gone replay relisted": "deleted obsolete",

			"t/c unregistered": "exists inherited", "e# unregistered": "exists inherited",
			"t unregistered": "exists", "t/new# unregistered": "",

			"t/new transient": "transient", "held/c transient": "exists held", "t/gone transient": "deleted",
		},
		{diskLow: true}: {
			"t/c": "exists", "new": "diskLow", "t/new": "diskLow", "new/c#": "diskLow", "t/new#": "", "new#": "",
			"new#/c": "", "new replay": "obsolete",
		},
		{elsewhere: true}: {"t unconfirmed": "exists postponed", "held unconfirmed": "exists held", "t": "exists"},
		{oldFormat: true}: {"t/c unregistered": "exists", "t/new transient": ""},
	}, func(r *rig, in setting, cases map[string]string) {
		if in.oldFormat {
			r.createState(store.RepairFormat - 1)
		}
		r.hold("held/c")
		r.operate("t/c e# t/gone t/gone#")
		r.operate("-gone -gone# -t/gone -t/gone#") // This is entry 4.
		if in.elsewhere {
			r.apply(func(c *store.Change) { c.OpenSession(otherID, theNSQD) })
		}
		r.look(func(v *store.View) {
			for text, adds := range cases {
				n, want := stateOf(text), stateOf(strings.TrimSuffix(text, "transient")+" "+adds)
				b := &batch{changes: map[registry.Name]change{n.Name: n.change}}
				r.want(text, r.s.readNames(v, b, false, in.diskLow)[0], want)
			}
		})
	})
}

// The connection declares t/c.
func TestWhatTheConnectionsSayAboutAName(t *testing.T) {
	const plenty, none = 100, 0 // These are limits on new names.
	each(t, map[int]map[string]string{
		plenty: {
			"t": "t charged declared", "t exists": "t declared exists", "u": "u", "t obsolete": "t obsolete",
			"t deleted": "t declared deleted refusedAsDeleted", "u deleted": "u deleted",
			"t diskLow": "t declared diskLow", "t postponed": "t postponed",

			"t/d transient": "t/d transient", "t/c transient exists": "t/c declared exists",
			"t/d transient full": "t/d full", "u/d transient": "u/d topicGone",
			"e#/d transient": "e#/d topicGone transient",
		},
		none: {
			"t": "t declared full", "t charged": "t charged declared", "t/d transient": "t/d",
			"t/d transient exists": "t/d exists transient", "t/d transient charged": "t/d charged transient",
		},
	}, func(r *rig, newNames int, cases map[string]string) {
		r.declare(r.c, "t/c")
		r.limit(func(l *Limits) { l.NewNames = newNames })
		for text, want := range cases {
			n := stateOf(text)
			r.s.completeLocked(&batch{changes: map[registry.Name]change{}}, &n)
			r.want(text, n, want)
		}
	})
}

func TestOnlyAnEarlierConnectionThatDoesNotWaitBequeathsItsUnregister(t *testing.T) {
	withRig(t, func(r *rig) {
		b, waiting, newest := &batch{}, r.connect(theNSQD), r.connect(theNSQD, "t")
		waiting.awaited = b
		for _, from := range []*Connection{nil, r.c, waiting, newest} {
			n, want := stateOf("t/c inherited transient"), "t/c transient"
			if n.from = from; from == r.c {
				want = "t/c inherited"
			}
			r.s.completeLocked(b, &n)
			r.want(fmt.Sprint("connection ", slices.Index(r.s.connections, from)), n, want)
		}
	})
}

func TestCommandsForNames(t *testing.T) {
	// A question mark means that the plan needs a read barrier. The names in brackets count as registered.
	for names, want := range map[string]string{
		"t declared":      "+t [t]",
		"t declared held": "? [t]",
		"t declared full": "? []",
		"t exists held":   "[]",
		"t replay":        "? []",

		"t declared, t/c declared":           "+t/c [t t/c]",
		"t declared, t/c declared full":      "+t ? [t]",
		"t declared, t/c":                    "+t [t]",
		"t declared, u declared":             "+t, +u [t u]",
		"t declared, u/c declared":           "+t, +u/c [t u/c]",
		"t/c declared, t/d declared":         "+t/c, +t/d [t/c t/d]",
		"t declared held, t/c declared":      "+t/c [t t/c]",
		"t declared held, t/c declared held": "? [t t/c]",

		"t/c unregistered held":           "-t/c []",
		"t/c unregistered exists":         "? []",
		"t/c unregistered declared":       "+t/c [t/c]",
		"t/c unregistered declared held":  "? [t/c]",
		"t unregistered declared held":    "-t, +t [t]",
		"e# unregistered exists":          "-e# []",
		"e# unregistered":                 "? []",
		"e# unregistered exists declared": "+e# [e#]",
		"e# exists":                       "[]",

		"t unregistered held, t/c unregistered held":                   "-t []",
		"t unregistered held, u/c unregistered held":                   "-t, -u/c []",
		"t/c unregistered held, t/d unregistered held":                 "-t/c, -t/d []",
		"t unregistered held declared, t/c unregistered held declared": "-t, +t/c [t t/c]",

		"t/c unregistered inherited held":          "release t/c []",
		"t/c unregistered inherited":               "? []",
		"t/c unregistered inherited held declared": "? [t/c]",

		"t/c transient":                                  "+t/c, -t/c [t/c]",
		"t unregistered held, t/c transient":             "-t []",
		"e# unregistered held, e#/c transient topicGone": "-e#, +e#/c, -e#/c, -e# [e#/c]",

		"sweep: t held, t/c held":          "release t ? []",
		"sweep: t held declared, t/c held": "release t/c ? [t]",
		"sweep: t exists":                  "? []",
	} {
		var p plan
		var states []nameState
		list, sweep := strings.CutPrefix(names, "sweep: ")
		for text := range strings.SplitSeq(list, ", ") {
			states = append(states, stateOf(text))
		}
		mark, registers := map[bool]string{false: "?"}[p.addNames(states, sweep)], []string{}
		for _, name := range p.registers {
			registers = append(registers, textOf(name))
		}
		got := fmt.Sprintln(commandsText(p.commands), mark, registers)
		if !slices.Equal(strings.Fields(got), strings.Fields(want)) {
			t.Errorf("%s: got %q, want %q", names, got, want)
		}
	}
}

func (r *rig) plan(b *batch) string {
	p, err := r.s.plan(b, true)
	if err != nil {
		r.Fatal(err)
	}
	return commandsText(p.commands)
}

func TestSweepWaitsForCompleteConnections(t *testing.T) {
	type setting struct{ sweep, complete, needsSweep bool }
	type result struct {
		commands   string
		needsSweep bool
	}
	each(t, map[setting]result{
		{sweep: true, complete: true}:      {"release t", false},
		{sweep: true}:                      {"", true},
		{complete: true}:                   {"", false},
		{}:                                 {"", false},
		{complete: true, needsSweep: true}: {"", true},
	}, func(r *rig, in setting, want result) {
		r.hold("t")
		if r.s.needsSweep = in.needsSweep; !in.complete {
			r.c.phase = registering
		}
		commands := r.plan(&batch{sweep: in.sweep})
		r.want("plan", result{commands, r.s.needsSweep}, want)
	})
}

func TestOnlyAVeryLargeNSQDIsReleasedTopicByTopic(t *testing.T) {
	withRig(t, func(r *rig) {
		names := make([]string, registry.MaxAdopted-1)
		for i := range names {
			names[i] = fmt.Sprintf("t/c%04d", i)
		}
		r.hold(names...)
		r.c.Close()
		r.queue("unheld", change{})
		r.want("at the limit", r.plan(r.s.next), "CloseSession")
		r.hold("u")
		r.want("above the limit", r.plan(r.s.next), "release t, release u, CloseSession")
	})
}

func TestOnlyATombstoneOfTheEarlierRegistrationEnds(t *testing.T) {
	for _, tt := range []struct {
		declared     bool
		tombstonedAt uint64
		want         int
	}{{true, 4, 1}, {true, 5, 1}, {true, 6, 0}, {true, 0, 0}, {false, 5, 0}} {
		var p plan
		n := nameState{declared: tt.declared, tombstonedAt: tt.tombstonedAt, change: change{spentUpTo: 5}}
		if p.endSpentTombstones([]nameState{n}); len(p.commands) != tt.want {
			t.Errorf("%+v: got %v", tt, p.commands)
		}
	}
}
