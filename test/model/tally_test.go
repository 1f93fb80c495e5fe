package model_test

import (
	"fmt"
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
	ruleReference, ruleIdle,
}

// exemption is a situation in which the rules accept either outcome, because lookupd cannot tell two events apart.
// docs/dev/testing.md describes each one.
type exemption string

const (
	unconfirmedDeletion exemption = "unconfirmed deletion"
	unreportedDeletion  exemption = "unreported deletion"
	laggingPeer         exemption = "lagging peer"
	slowShutdown        exemption = "slow shutdown"
	goneWithTopic       exemption = "gone with its topic"
	earlierTopic        exemption = "earlier topic"
	replacedInRepair    exemption = "replaced during a repair"
	overtakenIntent     exemption = "overtaken intent"
	sessionLostInRepair exemption = "session lost during a repair"
	movedInRepair       exemption = "moved during a repair"
	overlappingPauses   exemption = "overlapping pauses"
	unpausedInRepair    exemption = "unpaused during a repair"
	undatedSession      exemption = "undated session"
	unconfirmedClient   exemption = "unconfirmed client"
	unreachableOriginal exemption = "unreachable original"
	joinedBalancer      exemption = "joined the balancer"
)

var exemptions = []exemption{
	unconfirmedDeletion, unreportedDeletion, laggingPeer, slowShutdown, goneWithTopic, earlierTopic,
	replacedInRepair, overtakenIntent, sessionLostInRepair, movedInRepair, overlappingPauses, unpausedInRepair,
	undatedSession, unconfirmedClient, unreachableOriginal, joinedBalancer,
}

// minCheckedPercent is the share of histories in which each rule must be checked. A rule that the script hardly ever
// reaches, or that exemptions have hollowed out, proves nothing.
const minCheckedPercent = 2

// count says how often something happened, and in how many histories.
type count struct{ times, histories int }

// tally counts the checks of rules and the uses of exemptions. A rule counts as checked only in a situation in which
// the product could have broken it.
type tally struct {
	histories int
	exempted  int // The number of histories that have used any exemption.
	checks    map[rule]count
	uses      map[exemption]count
}

func newTally(histories int) tally {
	return tally{histories: histories, checks: map[rule]count{}, uses: map[exemption]count{}}
}

// checked counts a check of a rule in this history.
func (o *oracle) checked(r rule) {
	o.tally.checks[r] = count{times: o.tally.checks[r].times + 1, histories: 1}
}

// exempt counts a use of an exemption in this history.
func (o *oracle) exempt(e exemption) {
	o.tally.uses[e] = count{times: o.tally.uses[e].times + 1, histories: 1}
	o.tally.exempted = 1
	o.w.notef("the exemption %q applies", e)
}

// violated fails the history.
func (o *oracle) violated(r rule, format string, args ...any) {
	o.w.failf(string(r)+": "+format, args...)
}

func (t *tally) add(other tally) {
	t.histories += other.histories
	t.exempted += other.exempted
	addCounts(t.checks, other.checks)
	addCounts(t.uses, other.uses)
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

// exemptedPercent returns the share of histories that have used any exemption.
func (t *tally) exemptedPercent() float64 { return 100 * float64(t.exempted) / float64(t.histories) }

func (t *tally) String() string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "rule\tchecks\thistories")
	for _, r := range rules {
		fmt.Fprintf(w, "%s\t%d\t%d\n", r, t.checks[r].times, t.checks[r].histories)
	}
	fmt.Fprintln(w, "exemption\tuses\thistories")
	for _, e := range exemptions {
		fmt.Fprintf(w, "%s\t%d\t%d\n", e, t.uses[e].times, t.uses[e].histories)
	}
	fmt.Fprintf(w, "any exemption\t\t%d (%.1f%%)\n", t.exempted, t.exemptedPercent())
	_ = w.Flush() // A strings.Builder does not fail.
	return b.String()
}
