package model_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// exemption is a situation in which the rules accept an outcome that they otherwise forbid, because the manual admits
// it as a limit. docs/dev/testing.md describes each one.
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

// limit is a row in one of the manual's tables of limits.
type limit struct{ page, name string }

const (
	repairPage      = "channel-repair.md"
	limitationsPage = "limitations.md"
)

// limits has the limit that admits each exemption. A history fails if it uses an exemption that is missing here.
var limits = map[exemption]limit{
	unconfirmedDeletion: {repairPage, "missed deletion"},
	unreportedDeletion:  {repairPage, "missed deletion"},
	staleRegistration:   {repairPage, "missed deletion"},
	laggingPeer:         {repairPage, "false deletion"},
	slowShutdown:        {repairPage, "false deletion"},
	goneWithTopic:       {repairPage, "ephemeral topic"},
	earlierTopic:        {repairPage, "recreated topic"},
	replacedInRepair:    {repairPage, "recreated topic"},
	overtakenIntent:     {repairPage, "disturbed repair"},
	sessionLostInRepair: {repairPage, "disturbed repair"},
	movedInRepair:       {repairPage, "moved nsqd"},
	overlappingPauses:   {repairPage, "manual pause"},
	unpausedInRepair:    {repairPage, "manual pause"},
	undatedSession:      {repairPage, "unverified restart"},
	lateSession:         {repairPage, "late session"},
	joinedBalancer:      {repairPage, "newly shared address"},
	unconfirmedClient:   {limitationsPage, "slow link"},
	deferredRestore:     {limitationsPage, "reused ephemeral name"},
	unreachableOriginal: {limitationsPage, "clone"},
}

// TestExemptionsAreDocumented checks that the manual states the limit of each exemption, and that the description of
// the simulation names that limit.
func TestExemptionsAreDocumented(t *testing.T) {
	for e, l := range limits {
		checkTableRow(t, l.page, l.name)
		checkTableRow(t, "dev/testing.md", l.name, string(e))
	}
}

// checkTableRow checks that a page has a table row that begins with some cells.
func checkTableRow(t *testing.T, page string, cells ...string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	row := fmt.Sprintf("| %s |", strings.Join(cells, " | "))
	if !strings.Contains(string(text), "\n"+row) {
		t.Errorf("docs/%s has no row that begins with %q", page, row)
	}
}
