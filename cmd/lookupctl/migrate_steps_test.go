package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// addOldTopic creates the topic t in the nsqlookupd only.
func (n *migratingNSQD) addOldTopic(channels ...string) {
	n.old.responses["GET /topics"] = []byte(`{"topics":["t"]}`)
	n.old.responses["GET /lookup?topic=t"] = registry.Topic{Channels: channels}
	n.current.responses["GET /v1/topics/t"] = http.StatusNotFound
}

func TestMigrateStepsRefuseAnUnusablePlan(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "new:4160", "old:4160")
	good, err := os.ReadFile(n.file)
	must(t, err)
	for want, file := range map[string]string{
		"there is no plan":      filepath.Join(t.TempDir(), "missing"),
		"names no nsqlookupd":   saveFile(t, []byte("{}")),
		"more after the last }": saveFile(t, append(good, '}')),
	} {
		n.file = file
		code, printed := n.call(t, "y", "migrate cutover --force")
		if code == exitOK || len(n.changes()) > 0 || !strings.Contains(printed, want) {
			t.Errorf("exit code %d after %v, want %q: %s", code, n.changes(), want, printed)
		}
	}
}

func TestMigratePlanSavesTheOriginalListsAndKeepsThem(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "old:4160")
	n.addOldTopic("unused")
	must(t, os.Remove(n.file))
	for _, want := range []string{"connects 1 nsqd (" + n.address + ") to new:4160", "connects no nsqd"} {
		code, printed := n.call(t, "", "migrate plan --from "+n.old.address)
		if code != exitOK || !strings.Contains(printed, want) || !strings.Contains(printed, "1 topic and 1 channel") {
			t.Errorf("exit code %d, want %q: %s", code, want, printed)
		}
		plan, err := migrate.Load(n.file)
		must(t, err)
		if !slices.Equal(plan.NSQDs[n.address], []string{"old:4160"}) ||
			!slices.Equal(plan.To, []string{n.current.address}) {
			t.Errorf("the plan is %+v", plan)
		}
		n.initial = []string{"new:4160"}
	}
}

func TestMigratePlanAsksAndRecordsThePeersOfTheToFlag(t *testing.T) {
	t.Parallel()
	n, other := newMigratingNSQD(t, "old:4160"), newMigratingNSQD(t)
	other.current.responses["GET /v1/status"] = api.Status{Peers: []api.PeerStatus{{TCPAddress: "other:4160"}}}
	code, printed := n.call(t, "", "migrate plan --from "+n.old.address+" --to "+other.current.address)
	plan, err := migrate.Load(n.file)
	must(t, err)
	if !slices.Equal(plan.To, []string{other.current.address}) || !strings.Contains(printed, "to other:4160") {
		t.Errorf("exit code %d with the plan %+v: %s", code, plan, printed)
	}
}

func TestFailedMigratePlanLeavesTheFileAlone(t *testing.T) {
	t.Parallel()
	for name, inject := range map[string]func(*migratingNSQD){
		"it is damaged":      func(n *migratingNSQD) { n.file = saveFile(t, []byte("{")) },
		"a lookup fails":     func(n *migratingNSQD) { n.old.responses["GET /lookup?topic=t"] = http.StatusBadGateway },
		"it cannot be saved": func(n *migratingNSQD) { n.preventSaving(t) },
	} {
		n := newMigratingNSQD(t, "old:4160")
		n.addOldTopic("unused")
		inject(n)
		before, err := os.ReadFile(n.file)
		must(t, err)
		code, printed := n.call(t, "", "migrate plan --from "+n.old.address)
		after, err := os.ReadFile(n.file)
		must(t, err)
		if code != exitFailed || !bytes.Equal(before, after) {
			t.Errorf("%s: exit code %d with the plan %s: %s", name, code, after, printed)
		}
	}
}

// preventSaving gives the plan the longest possible name, so that not even root can create its temporary file.
func (n *migratingNSQD) preventSaving(t *testing.T) {
	t.Helper()
	file := filepath.Join(t.TempDir(), strings.Repeat("p", 255))
	err := os.Rename(n.file, file)
	for errors.Is(err, syscall.ENAMETOOLONG) { // Some file systems, such as fuse-overlayfs, have a lower limit.
		file = strings.TrimSuffix(file, "p")
		err = os.Rename(n.file, file)
	}
	must(t, err)
	n.file = file
}

func TestOnlyARollbackChangesAnNSQDThatItCannotRecord(t *testing.T) {
	t.Parallel()
	for step, proceeds := range map[string]bool{"add": false, "cutover": false, "rollback --finish": true} {
		n := newMigratingNSQD(t, "other:4160")
		n.preventSaving(t)
		code, printed := n.call(t, "y", "migrate "+step)
		if (code == exitOK) != proceeds || (len(n.changes()) > 0) != proceeds {
			t.Errorf("%s: exit code %d after %v: %s", step, code, n.changes(), printed)
		}
	}
}

func TestMigrateRecordsANewNSQDEvenIfItsChangeFails(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "old:4160")
	n.responses[putNSQDLookupds] = http.StatusBadGateway // The nsqd may have applied it nevertheless.
	code, printed := n.call(t, "y", "migrate add")
	plan, err := migrate.Load(n.file)
	must(t, err)
	if code != exitFailed || !slices.Equal(plan.NSQDs[n.address], []string{"old:4160"}) {
		t.Errorf("exit code %d with the plan %+v: %s", code, plan, printed)
	}
}

func TestIncompleteImportFails(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		lookup, imported any
		sendsTopic       bool
	}{
		"the lookup fails": {lookup: http.StatusBadGateway, imported: api.Imported{}},
		"the import fails": {lookup: registry.Topic{}, imported: http.StatusConflict, sendsTopic: true},
		"a channel is withheld": {
			lookup: registry.Topic{Channels: []string{"unused"}}, imported: api.Imported{}, sendsTopic: true,
		},
	} {
		n := newMigratingNSQD(t, "old:4160")
		n.addOldTopic()
		n.old.responses["GET /lookup?topic=t"], n.current.responses["POST /v1/import"] = test.lookup, test.imported
		code, printed := n.call(t, "", "migrate import")
		if code != exitFailed || strings.Contains(printed, "has all topics") {
			t.Errorf("%s: exit code %d: %s", name, code, printed)
		}
		sent := strings.Join(n.current.bodies, "")
		if strings.Contains(sent, `"t"`) != test.sendsTopic || strings.Contains(sent, "unused") {
			t.Errorf("%s: sent %s", name, sent)
		}
	}
}

func TestImportPreviewHidesNoDifference(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "old:4160")
	n.addOldTopic("unused")
	if _, printed := n.call(t, "", "migrate import --dry-run"); !strings.HasPrefix(printed, "+ t\n") {
		t.Errorf("the topic is not shown: %s", printed)
	}
	n.current.responses["GET /v1/topics/t"] = api.TopicState{}
	if _, printed := n.call(t, "", "migrate import --dry-run"); strings.Contains(printed, "Nothing differs") {
		t.Errorf("the withheld channel does not count: %s", printed)
	}
}

func TestCutoverNeedsForceWhileLookupdLacksAName(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "new:4160", "old:4160")
	n.addOldTopic()
	for _, step := range []string{"verify", "cutover --dry-run", "cutover --yes"} {
		code, printed := n.call(t, "", "migrate "+step+" --timeout=1s")
		if code != exitFailed || len(n.changes()) > 0 || !strings.Contains(printed, "lacks 1 item") {
			t.Errorf("%s: exit code %d after %v: %s", step, code, n.changes(), printed)
		}
	}
	code, printed := n.call(t, "y", "migrate cutover --force")
	if code != exitOK || !slices.Equal(n.lookupds(t), []string{"new:4160"}) {
		t.Errorf("exit code %d with the list %v: %s", code, n.lookupds(t), printed)
	}
}

func TestVerifyDoesNotDeclareNSQLookupdsUnusedThatHaveAnNSQD(t *testing.T) {
	t.Parallel()
	code, printed := newMigratingNSQD(t, "new:4160", "old:4160").call(t, "", "migrate verify")
	if code != exitOK || strings.Contains(printed, "You can stop") || !strings.Contains(printed, "migrate cutover") {
		t.Errorf("exit code %d: %s", code, printed)
	}
}

func TestMigrateSaysSoIfItCannotTellWhetherThePeersReachTheNSQDs(t *testing.T) {
	t.Parallel()
	checking := api.Status{Peers: []api.PeerStatus{{Name: "new", Coverage: &api.RepairCoverage{Unchecked: 1}}}}
	for _, fails := range []bool{true, false} {
		n := newMigratingNSQD(t, "new:4160", "old:4160")
		var requests atomic.Int32
		n.current.responses["GET /v1/status"] = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if requests.Add(1) > 2 && fails {
				w.WriteHeader(http.StatusBadGateway)
			}
			_ = json.NewEncoder(w).Encode(checking)
		})
		code, printed := n.call(t, "", "migrate verify")
		if code != exitOK || !strings.Contains(printed, "Cannot tell whether the peers reach all nsqds") ||
			strings.Contains(printed, "502") != fails {
			t.Errorf("a request fails: %t; exit code %d: %s", fails, code, printed)
		}
	}
}

func TestRollbackDeclaresLookupdUnusedOnlyAfterExportingAllNames(t *testing.T) {
	t.Parallel()
	const first, last = "POST /channel/create?channel=c1&topic=t", "POST /channel/create?channel=c2&topic=t"
	for _, failing := range []string{"", "GET /lookup?topic=t", first, last} {
		n := newMigratingNSQD(t, "new:4160", "old:4160")
		n.addOldTopic()
		n.current.responses["GET /v1/topics/t"] = api.TopicState{Channels: []string{"c1", "c2"}}
		n.old.responses[first], n.old.responses[last] = "OK", "OK"
		n.old.responses[failing] = http.StatusBadGateway
		code, printed := n.call(t, "y", "migrate rollback --finish")
		isComplete := failing == ""
		beforePrompt, _, _ := strings.Cut(printed, "[y/N]")
		if code != exitOK || strings.Contains(printed, "You can stop lookupd") != isComplete ||
			strings.Contains(beforePrompt, "may stay in lookupd alone") == isComplete {
			t.Errorf("%q fails: exit code %d: %s", failing, code, printed)
		}
		// The fake does not keep the channels, so they are missing again after the prompt.
		if isComplete && (!slices.Equal(n.old.changes(), []string{first, last, first, last}) ||
			!strings.Contains(printed, "+ t / c1\n+ t / c2\n")) {
			t.Errorf("the nsqlookupd got %v: %s", n.old.changes(), printed)
		}
		if !slices.Equal(n.lookupds(t), []string{"old:4160"}) {
			t.Errorf("%q fails: the nsqd has %v", failing, n.lookupds(t))
		}
	}
}

func TestRollbackThatMayHaveMissedAnNSQDDoesNotDeclareLookupdUnused(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "new:4160", "old:4160")
	n.current.responses["GET /v1/nsqds"] = http.StatusBadGateway
	n.current.responses["GET /topics?consistency=stale"] = n.current.responses["GET /topics"]
	code, printed := n.call(t, "y", "migrate rollback --finish")
	if code != exitOK || strings.Contains(printed, "You can stop") || !strings.Contains(printed, "may be missing") {
		t.Errorf("exit code %d: %s", code, printed)
	}
}
