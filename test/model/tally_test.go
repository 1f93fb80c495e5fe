package model_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"
)

// rule is a promise that the oracle checks. docs/dev/testing.md states each one.
type rule string

const (
	ruleDeletes    rule = "deletes"
	ruleChannels   rule = "channels"
	ruleConverged  rule = "converged"
	ruleRegistered rule = "registered"
	ruleWithdrawn  rule = "withdrawn"
	ruleListing    rule = "listing"
	ruleOK         rule = "ok"
	ruleResponse   rule = "response"
	ruleRepaired   rule = "repaired"
	ruleStarting   rule = "starting"
	ruleDeclined   rule = "declined"
	ruleComplete   rule = "complete"
	ruleRequired   rule = "required"
	ruleReported   rule = "reported"
	ruleSettled    rule = "settled"
	ruleDelivered  rule = "delivered"
	ruleSpread     rule = "spread"
	ruleRevived    rule = "revived"
	ruleOff        rule = "off"
	ruleHidden     rule = "hidden"
	ruleIntent     rule = "intent"
	ruleUnpaused   rule = "unpaused"
	ruleOperator   rule = "operator"
	ruleIdentified rule = "identified"
	ruleRecreated  rule = "recreated"
	ruleDrained    rule = "drained"
	ruleReference  rule = "reference"
	ruleIdle       rule = "idle"
)

var rules = []rule{
	ruleDeletes, ruleChannels, ruleConverged, ruleRegistered, ruleWithdrawn, ruleListing, ruleOK, ruleResponse,
	ruleRepaired, ruleComplete, ruleRequired, ruleReported, ruleSettled, ruleDelivered, ruleSpread, ruleRevived,
	ruleOff, ruleHidden, ruleIntent, ruleUnpaused, ruleOperator, ruleIdentified, ruleRecreated, ruleDrained,
	ruleReference, ruleIdle, ruleStarting, ruleDeclined,
}

// minCheckedPercent is the share of histories in which each rule must be checked. A rule that the script hardly ever
// reaches, or that exemptions have hollowed out, proves nothing.
const minCheckedPercent = 2

// These bound the share of histories in which any exemption applies, and in which one excuses an outcome. They leave
// room for the variance of a short run.
const (
	maxAppliedPercent = 30
	maxExcusedPercent = 20
)

// anyExemption is the key under which a tally counts all exemptions together.
const anyExemption exemption = "any exemption"

// count says how often something happened, and in how many histories.
type count struct{ times, histories int }

// tally counts the checks of rules and the uses of exemptions. A rule counts as checked only in a situation in which
// the product could have broken it.
type tally struct {
	histories int
	checks    map[rule]count
	// applied counts the situations in which an exemption has relaxed a rule. excused counts those of their outcomes
	// that would have broken the rule.
	applied, excused map[exemption]count
}

func newTally(histories int) tally {
	return tally{
		histories: histories, checks: map[rule]count{}, applied: map[exemption]count{}, excused: map[exemption]count{},
	}
}

// checked counts a check of a rule in this history.
func (o *oracle) checked(r rule) {
	countOne(o.tally.checks, r)
}

// relax counts a situation after which an exemption lets the rules accept more outcomes.
func (o *oracle) relax(e exemption) {
	if _, isDocumented := limits[e]; !isDocumented {
		o.w.failf("the exemption %q has no limit in the manual", e)
	}
	o.w.notef("the exemption %q applies", e)
	countOne(o.tally.applied, e, anyExemption)
}

// exempt counts an outcome that the rules accept only because of an exemption.
func (o *oracle) exempt(e exemption) {
	o.relax(e)
	countOne(o.tally.excused, e, anyExemption)
}

// countOne counts an event in the tally of a single history.
func countOne[K comparable](counts map[K]count, keys ...K) {
	for _, key := range keys {
		counts[key] = count{times: counts[key].times + 1, histories: 1}
	}
}

// violated fails the history.
func (o *oracle) violated(r rule, format string, args ...any) {
	o.w.fail(r, fmt.Sprintf(format, args...))
}

func (t *tally) add(other tally) {
	t.histories += other.histories
	addCounts(t.checks, other.checks)
	addCounts(t.applied, other.applied)
	addCounts(t.excused, other.excused)
}

func addCounts[K comparable](to, from map[K]count) {
	for key, c := range from {
		to[key] = count{times: to[key].times + c.times, histories: to[key].histories + c.histories}
	}
}

// hardlyChecked returns the rules that were checked in fewer than minCheckedPercent of the histories.
func (t *tally) hardlyChecked() (found []rule) {
	for _, r := range rules {
		if 100*t.checks[r].histories < minCheckedPercent*t.histories {
			found = append(found, r)
		}
	}
	return found
}

// percent returns the share of the histories in which something happened.
func (t *tally) percent(c count) float64 { return 100 * float64(c.histories) / float64(t.histories) }

// checkExemptions returns an error if too many histories have used an exemption.
func (t *tally) checkExemptions() error {
	applied, excused := t.percent(t.applied[anyExemption]), t.percent(t.excused[anyExemption])
	if applied > maxAppliedPercent || excused > maxExcusedPercent {
		return fmt.Errorf("exemptions applied in %.1f%% of the histories and excused an outcome in %.1f%%, "+
			"want at most %d%% and %d%%", applied, excused, maxAppliedPercent, maxExcusedPercent)
	}
	return nil
}

func (t *tally) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "rule\tchecks\thistories")
	for _, r := range rules {
		fmt.Fprintf(w, "%s\t%d\t%d\n", r, t.checks[r].times, t.checks[r].histories)
	}
	fmt.Fprintln(w, "exemption\tapplied in\texcused an outcome in")
	for _, e := range slices.Sorted(maps.Keys(limits)) {
		fmt.Fprintf(w, "%s\t%d\t%d\n", e, t.applied[e].histories, t.excused[e].histories)
	}
	fmt.Fprintf(w, "%s\t%.1f%%\t%.1f%%\n",
		anyExemption, t.percent(t.applied[anyExemption]), t.percent(t.excused[anyExemption]))
	_ = w.Flush() // A strings.Builder does not fail.
	return b.String()
}
