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
	type setting struct{ diskLow, elsewhere bool }
	each(t, map[setting]map[string]string{
		{}: {
			"held": "held", "t/c": "unheld", "new": "", "gone @3": "deleted", "gone @4": "",
			"t unconfirmed": "unheld",

			"new restored": "obsolete", "t/c restored": "unheld", "new# restored": "", "new#/c restored": "",
			"e#/c restored": "obsolete", "gone#/c restored": "deleted obsolete", "gone# restored": "deleted",
			"t/gone# restored": "deleted", "new relisted": "", "gone relisted": "deleted obsolete",

			"t/new transient": "", "held/c transient": "held", "t/gone transient": "deleted",
		},
		{diskLow: true}: {
			"t/c": "unheld", "new": "noSpace", "t/new": "noSpace", "new/c#": "noSpace", "t/new#": "", "new#": "",
			"new#/c": "", "new restored": "obsolete",
		},
		{elsewhere: true}: {"t unconfirmed": "unheld postponed", "held unconfirmed": "held", "t": "unheld"},
	}, func(r *rig, in setting, cases map[string]string) {
		r.hold("held/c")
		r.operate("t/c e# t/gone t/gone#")
		r.operate("-gone -gone# -t/gone -t/gone#") // This is entry 4.
		if in.elsewhere {
			r.apply(func(c *store.Change) { c.OpenSession(otherID, theNSQD) })
		}
		r.look(func(v *store.View) {
			for text, adds := range cases {
				n := stateOf(text)
				got := r.s.readNames(v, &batch{changes: map[registry.Name]change{n.Name: n.change}}, false, in.diskLow)
				r.want(text, got.names[0], stateOf(text+" "+adds))
			}
		})
	})
}

// decide returns a name with its action.
func (r *rig) decide(b *batch, n plannedName) plannedName {
	names := []plannedName{n}
	r.s.decideLocked(b, reading{names: names}, false)
	return names[0]
}

func emptyBatch() *batch { return &batch{changes: map[registry.Name]change{}} }

// The connection declares t/c. Each case is what the registry says about a name, and what the decision adds to it.
func TestActionForAName(t *testing.T) {
	type setting struct{ newNames int } // newNames is the limit on new names.
	each(t, map[setting]map[string]string{
		{newNames: 100}: {
			"t": "register charged", "t unheld": "register", "u": "", "t obsolete": "", "t postponed": "",
			"t deleted": "defer refusedAsDeleted", "u deleted": "", "t noSpace": "defer diskLow",
			"t unheld noRoom": "defer full", "t unregistered held": "renew", "t/c unregistered held": "register",

			"t/d transient": "report", "t/c transient unheld": "unregistered register",
			"t/d transient held": "unregister", "t/d transient deleted": "verifyGone",
			"t/d transient noRoom": "verifyGone", "u/d transient": "verifyGone", "e#/d transient": "reportWithTopic",
		},
		{newNames: 0}: {
			"t": "defer full", "t charged": "register", "t/d transient": "verifyGone",
			"t/d transient unheld": "report", "t/d transient charged": "report",
		},
	}, func(r *rig, in setting, cases map[string]string) {
		r.declare(r.c, "t/c")
		r.limit(func(l *Limits) { l.NewNames = in.newNames })
		for text, adds := range cases {
			r.want(text, r.decide(emptyBatch(), stateOf(text)), stateOf(text+" "+adds))
		}
	})
}

func TestOnlyAnEarlierConnectionThatDoesNotWaitBequeathsItsUnregister(t *testing.T) {
	withRig(t, func(r *rig) {
		b, waiting, newest := emptyBatch(), r.connect(theNSQD), r.connect(theNSQD, "t")
		waiting.awaited = b
		for text, tt := range map[string]struct{ usual, inherited action }{
			"t/c transient":          {doReportDeletion, doVerifyGone},
			"t/c unregistered held":  {doUnregister, doRelease},
			"e# unregistered held":   {doUnregister, doRelease},
			"u unregistered held":    {doUnregister, doUnregister},
			"t/c# unregistered held": {doUnregister, doUnregister},
		} {
			n := stateOf(text)
			for _, from := range []*Connection{nil, waiting, newest} {
				n.from = from
				r.want(fmt.Sprint(text, " from ", slices.Index(r.s.connections, from)),
					r.decide(b, n).action, tt.usual)
			}
			n.from = r.c
			r.want(text+" from an earlier connection", r.decide(b, n).action, tt.inherited)
		}
	})
}

func TestCommandsForNames(t *testing.T) {
	// A question mark means that the plan needs a read barrier. The names in brackets count as registered.
	for names, want := range map[string]string{
		"t declared":        "+t [t]",
		"t declared held":   "? [t]",
		"t declared noRoom": "? []",
		"t held":            "[]",
		"t restored":        "? []",

		"t declared, t/c declared":           "+t/c [t t/c]",
		"t declared, t/c declared noRoom":    "+t ? [t]",
		"t declared, t/c":                    "+t [t]",
		"t declared, u declared":             "+t, +u [t u]",
		"t declared, u/c declared":           "+t, +u/c [t u/c]",
		"t/c declared, t/d declared":         "+t/c, +t/d [t/c t/d]",
		"t declared held, t/c declared":      "+t/c [t t/c]",
		"t declared held, t/c declared held": "? [t t/c]",

		"t/c unregistered held":           "-t/c []",
		"t/c unregistered unheld":         "? []",
		"t/c unregistered declared":       "+t/c [t/c]",
		"t/c unregistered declared held":  "? [t/c]",
		"t unregistered declared held":    "-t, +t [t]",
		"e# unregistered unheld":          "-e# []",
		"e# unregistered":                 "? []",
		"e# unregistered unheld declared": "+e# [e#]",
		"e# unheld":                       "[]",

		"t unregistered held, t/c unregistered held":                   "-t []",
		"t unregistered held, u/c unregistered held":                   "-t, -u/c []",
		"t/c unregistered held, t/d unregistered held":                 "-t/c, -t/d []",
		"t unregistered held declared, t/c unregistered held declared": "-t, +t/c [t t/c]",

		"t/c unregistered inherited held":          "release t/c []",
		"t/c unregistered inherited":               "? []",
		"t/c unregistered inherited held declared": "? [t/c]",

		"t declared held, t/c transient":       "+t/c, -t/c ? [t t/c]",
		"t unregistered held, t/c transient":   "-t []",
		"e# unregistered held, e#/c transient": "-e#, +e#/c, -e#/c, -e# [e#/c]",

		"sweep: t held, t/c held":          "release t ? []",
		"sweep: t held declared, t/c held": "release t/c ? [t]",
		"sweep: t unheld":                  "? []",
	} {
		withRig(t, func(r *rig) {
			earlier, newest := r.c, r.connect(theNSQD)
			var all reading
			list, sweep := strings.CutPrefix(names, "sweep: ")
			for text := range strings.SplitSeq(list, ", ") {
				n := stateOf(strings.NewReplacer(" declared", "", " inherited", "").Replace(text))
				if strings.Contains(text, " declared") {
					r.declare(newest, textOf(n.Name))
				}
				if strings.Contains(text, " inherited") {
					n.from = earlier
				}
				all.names = append(all.names, n)
			}
			var p plan
			r.s.decideLocked(emptyBatch(), all, sweep)
			p.addNames(all.names, sweep)
			mark, registers := map[bool]string{true: "?"}[p.needsBarrier], []string{}
			for _, name := range p.registers {
				registers = append(registers, textOf(name))
			}
			got := fmt.Sprintln(commandsText(p.commands), mark, registers)
			r.want(names, strings.Fields(got), strings.Fields(want))
		})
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

// The UNREGISTER arrives while a sweep is in flight, for example during its read barrier.
func TestSweepLeavesADeletionToItsOwnBatch(t *testing.T) {
	each(t, map[changeKind]string{unregistered: "-t/c", transient: "-t/c"}, func(r *rig, kind changeKind, want string) {
		r.declare(r.c, "t")
		r.hold("t", "t/c")
		r.queue("t/c", change{kind: kind})
		r.want("sweep", r.plan(&batch{sweep: true}), "")
		r.want("next batch", r.plan(r.s.next), want)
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
		action       action
		tombstonedAt uint64
		want         int
	}{{doRegister, 4, 1}, {doRegister, 5, 1}, {doRegister, 6, 0}, {doRegister, 0, 0}, {doNothing, 5, 0}} {
		var p plan
		n := plannedName{action: tt.action, tombstonedAt: tt.tombstonedAt, change: change{spentUpTo: 5}}
		if p.endSpentTombstones([]plannedName{n}); len(p.commands) != tt.want {
			t.Errorf("%+v: got %v", tt, p.commands)
		}
	}
}
