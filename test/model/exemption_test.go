package model_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// exemption is a situation in which the rules accept an outcome that they otherwise forbid, because it is a known
// limit. docs/dev/testing.md describes each one.
type exemption string

const (
	unconfirmedDeletion exemption = "unconfirmed deletion"
	unreportedDeletion  exemption = "unreported deletion"
	staleRegistration   exemption = "stale registration"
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
	lateSession         exemption = "late session"
	unconfirmedClient   exemption = "unconfirmed client"
	deferredRestore     exemption = "deferred restore"
	unreachableOriginal exemption = "unreachable original"
	joinedBalancer      exemption = "joined the balancer"
)

// edgeCasesPage is the page whose tables state the limits.
const edgeCasesPage = "dev/limits.md"

// limits names the row of edgeCasesPage that admits each exemption. A history fails if it uses an exemption that is
// missing here.
var limits = map[exemption]string{
	unconfirmedDeletion: "missed deletion",
	unreportedDeletion:  "missed deletion",
	staleRegistration:   "missed deletion",
	laggingPeer:         "false deletion",
	slowShutdown:        "false deletion",
	goneWithTopic:       "ephemeral topic",
	earlierTopic:        "recreated topic",
	replacedInRepair:    "recreated topic",
	overtakenIntent:     "disturbed repair",
	sessionLostInRepair: "disturbed repair",
	movedInRepair:       "moved nsqd",
	overlappingPauses:   "manual pause",
	unpausedInRepair:    "manual pause",
	undatedSession:      "unverified restart",
	lateSession:         "late session",
	joinedBalancer:      "newly shared address",
	unconfirmedClient:   "slow link",
	deferredRestore:     "reused ephemeral name",
	unreachableOriginal: "clone",
}

// TestExemptionsAreDocumented checks that edgeCasesPage states the limit of each exemption, and that the description
// of the simulation names that limit.
func TestExemptionsAreDocumented(t *testing.T) {
	for e, limit := range limits {
		checkTableRow(t, edgeCasesPage, limit)
		checkTableRow(t, "dev/testing.md", limit, string(e))
	}
}

// TestEachLimitOfRepairNamesItsResult checks that no limit of channel repair falls outside the results that the guide
// explains. Operators weigh the feature by those results, without reading the tables.
func TestEachLimitOfRepairNamesItsResult(t *testing.T) {
	headings := map[string]string{
		"late repair":      "A repair is late or absent",
		"unwanted channel": "An nsqd gets a channel that nobody wants there",
		"pause":            "A pause is left or lost",
		"omission":         "Lookups omit an nsqd or a channel",
		"dropped messages": "An nsqd runs out of disk space",
	}
	guide := readPage(t, "channel-repair.md")
	for result, heading := range headings {
		if !strings.Contains(guide, "\n### "+heading+"\n") {
			t.Errorf("docs/channel-repair.md has no section %q for the result %q", heading, result)
		}
	}

	_, section, _ := strings.Cut(readPage(t, edgeCasesPage), "\n## Channel repair\n")
	section, _, _ = strings.Cut(section, "\n## ")
	rows := 0
	for line := range strings.Lines(section) {
		if !strings.HasPrefix(line, "| ") || strings.HasPrefix(line, "| limit |") {
			continue
		}
		rows++
		cells := strings.Split(strings.Trim(line, "| \n"), " | ")
		for result := range strings.SplitSeq(cells[len(cells)-1], ", ") {
			if headings[result] == "" {
				t.Errorf("the limit %q has the result %q, which the guide does not explain", cells[0], result)
			}
		}
	}
	if rows == 0 {
		t.Errorf("docs/%s has no limits of channel repair", edgeCasesPage)
	}
}

// checkTableRow checks that a page has a table row that begins with some cells.
func checkTableRow(t *testing.T, page string, cells ...string) {
	t.Helper()
	row := fmt.Sprintf("| %s |", strings.Join(cells, " | "))
	if !strings.Contains(readPage(t, page), "\n"+row) {
		t.Errorf("docs/%s has no row that begins with %q", page, row)
	}
}

func readPage(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
