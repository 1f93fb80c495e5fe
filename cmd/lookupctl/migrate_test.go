package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// TestMigrateFlagsAddDefaultPorts: a blank or a port that is left out loses no nsqlookupd.
func TestMigrateFlagsAddDefaultPorts(t *testing.T) {
	t.Parallel()
	plan, _, err := newRoot(&output.Printer{}, func(string) string { return "" }).Find([]string{"migrate", "plan"})
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"from": "old1:4161,old2:1", "from-tcp": "old1:4160,old2:1",
		"to": "old1:4161,old2:1", "nsqadmin": "old1:4171,old2:1",
	} {
		if err := plan.Flags().Set(flag, "old1, old2:1"); err != nil || plan.Flag(flag).Value.String() != want {
			t.Errorf("--%s: %s, %v", flag, plan.Flag(flag).Value, err)
		}
		if err := plan.Flags().Set(flag, "old3:x"); err == nil {
			t.Errorf("--%s takes old3:x", flag)
		}
	}
}

// newMigration returns a fake nsqlookupd with the topic "old", a fake peer with a channel of the topic
// "new", and a plan file that lists the given peers before that one.
func newMigration(t *testing.T, peers ...string) (old, current *fakePeer, file string) {
	t.Helper()
	old = newFakePeer(t, map[string]any{
		"GET /topics": []byte(`{"topics":["old"]}`), "GET /nodes": []byte(`{"producers":[]}`),
		"GET /lookup?topic=old": registry.Topic{}, "GET /lookup?topic=new": registry.Topic{},
	})
	current = newFakePeer(t, map[string]any{
		"GET /topics": []byte(`{"topics":["new"]}`), "GET /v1/topics/old": http.StatusNotFound,
		"GET /v1/topics/new": api.TopicState{Channels: []string{"c"}}, "POST /v1/import": api.Imported{},
		"GET /v1/status": api.Status{}, "GET /v1/nsqds": api.NSQDs{},
		"GET /v1/producers?limit=1000": api.ProducersPage{},
	})
	plan, err := json.Marshal(migrate.Plan{From: []string{old.address}, To: append(peers, current.address)})
	must(t, err)
	return old, current, saveFile(t, plan)
}

func TestMigrateRunsOnHostOfAnyPeer(t *testing.T) {
	t.Parallel()
	_, remote, _ := newMigration(t)
	remote.responses["POST /v1/import"] = http.StatusForbidden
	_, local, file := newMigration(t, remote.address)
	code, _, stderr := call(t, nil, "migrate", "import", "--file", file)
	if code != exitOK || len(local.changes()) != 1 {
		t.Errorf("exit code %d after %v: %s", code, local.changes(), stderr)
	}
	refused := len(remote.changes())
	code, _, stderr = call(t, nil, "migrate", "import", "--file", file, "-a", local.address)
	if code != exitOK || len(remote.changes()) != refused {
		t.Errorf("--address did not override the plan: exit code %d: %s", code, stderr)
	}
}

func TestMigrateDryRunChangesNothing(t *testing.T) {
	t.Parallel()
	old, current, file := newMigration(t)
	before, err := os.ReadFile(file)
	must(t, err)
	for _, step := range []string{"import", "add", "cutover --force", "rollback", "rollback --finish"} {
		code, _, stderr := call(t, nil, append(strings.Fields("migrate "+step), "--dry-run", "--file", file)...)
		after, err := os.ReadFile(file)
		must(t, err)
		changes := append(old.changes(), current.changes()...)
		if code != exitOK || len(changes) > 0 || !bytes.Equal(before, after) {
			t.Errorf("%s: exit code %d, requests %v, plan %s: %s", step, code, changes, after, stderr)
		}
	}
}

func TestRollbackReportsNameThatItCannotCreate(t *testing.T) {
	t.Parallel()
	_, _, file := newMigration(t)
	_, out, stderr := call(t, nil, "migrate", "rollback", "--file", file)
	if strings.Contains(out, "+ new") || !strings.Contains(stderr, "cannot create channel c of topic new") {
		t.Error(out, stderr)
	}
}

func TestRollbackWithoutLookupdDoesNotDeclareItUnused(t *testing.T) {
	t.Parallel()
	_, _, file := newMigration(t)
	code, out, stderr := call(t, nil, "migrate", "rollback", "--finish", "--file", file, "-a", testutil.FreeAddress(t))
	if code != exitOK || strings.Contains(out, "You can stop") || !strings.Contains(out, "Others may be missing") {
		t.Error(code, out, stderr)
	}
}

func TestMigratePlanPresentsNoQuorumChoice(t *testing.T) {
	t.Parallel()
	old, _, file := newMigration(t)
	_, out, stderr := call(t, nil, "migrate", "plan", "--file", file, "--from", old.address, "--from-tcp", "old1")
	if !strings.Contains(out, "-on-no-quorum=error") || !strings.Contains(out, "-on-no-quorum=stale") {
		t.Error(out, stderr)
	}
}

// A plan of an earlier release names no channel. Without repair, its import spreads none and works as it did.
func TestMigrateImportsEveryChannelWithoutRepair(t *testing.T) {
	t.Parallel()
	old, current, file := newMigration(t)
	old.responses["GET /lookup?topic=old"] = registry.Topic{Channels: []string{"unseen"}}
	current.responses["GET /v1/status"] = api.Status{Peers: []api.PeerStatus{{RepairChannels: new(false)}}}
	code, out, stderr := call(t, nil, "migrate", "import", "--file", file)
	if code != exitOK || !strings.Contains(out, "+ old / unseen") {
		t.Errorf("exit code %d: %s%s", code, out, stderr)
	}
}

func TestMigrateDoesNotTakeUnscannedNSQDForProof(t *testing.T) {
	t.Parallel()
	old, current, file := newMigration(t)
	nsqd := newFakePeer(t, map[string]any{
		"GET /config/" + nsqapi.NSQDLookupds: []string{"old1:4160"}, "GET /info": http.StatusInternalServerError,
	})
	info := registry.ProducerInfo{
		BroadcastAddress: "127.0.0.1", HTTPPort: int(netip.MustParseAddrPort(nsqd.address).Port()),
	}
	old.responses["GET /nodes"] = map[string][]registry.Node{"producers": {{ProducerInfo: info}}}
	old.responses["GET /lookup?topic=old"] = registry.Topic{Channels: []string{"maybe"}}
	for _, step := range []struct {
		args string
		code int
	}{
		{"import --dry-run", exitFailed}, // The file is like one of an earlier release, and names no channel.
		{"plan --from " + old.address, exitOK},
	} {
		code, out, stderr := call(t, nil, append(strings.Fields("migrate "+step.args), "--file", file)...)
		for _, want := range []string{"old/maybe", "no scanned nsqd has", "not be scanned: nsqd " + nsqd.address} {
			if code != step.code || !strings.Contains(out+stderr, want) {
				t.Errorf("%s: exit code %d, want %q in: %s%s", step.args, code, want, out, stderr)
			}
		}
	}
	code, out, stderr := call(t, nil, "migrate", "import", "--file", file)
	if code != exitOK || !strings.Contains(out, "+ old / maybe") || len(current.changes()) != 1 {
		t.Errorf("exit code %d after %v: %s%s", code, current.changes(), out, stderr)
	}
}

func TestMigrateVerifyDoesNotAdviseAnImportThatLeavesTheChannelOut(t *testing.T) {
	t.Parallel()
	for _, repair := range []bool{true, false} {
		old, current, file := newMigration(t)
		old.responses["GET /lookup?topic=old"] = registry.Topic{Channels: []string{"unseen"}}
		current.responses["GET /v1/topics/old"] = api.TopicState{}
		current.responses["GET /v1/status"] = api.Status{Peers: []api.PeerStatus{{RepairChannels: &repair}}}
		code, _, stderr := call(t, nil, "migrate", "verify", "--file", file, "--timeout=1s")
		advisesPlan, advisesAdd := strings.Contains(stderr, "migrate plan"), strings.Contains(stderr, "migrate add")
		if code != exitFailed || advisesPlan != repair || advisesAdd == repair {
			t.Errorf("repair %t: exit code %d: %s", repair, code, stderr)
		}
	}
}

func TestMigratePlanAdvisesOnlyOnTheQuorum(t *testing.T) {
	t.Parallel()
	old, current, file := newMigration(t)
	peer := func(name string, onNoQuorum api.NoQuorumMode) api.PeerStatus {
		return api.PeerStatus{
			Name: name, Role: api.RoleVoter, Health: api.HealthOK, TCPAddress: "127.0.0.1:1",
			OnNoQuorum: onNoQuorum, RepairChannels: new(false), WaitForCommit: "auto",
		}
	}
	peers := []api.PeerStatus{peer("a", api.NoQuorumStale), peer("b", api.NoQuorumError), peer("c", "")}
	current.responses["GET /v1/status"] = api.Status{Peers: peers}
	_, out, stderr := call(t, nil, "migrate", "plan", "--file", file, "--from", old.address, "--from-tcp", "old1")
	for part, want := range map[string]bool{
		"-on-no-quorum=stale": true, "-repair-channels": false, "-wait-for-commit": false,
		"Not set on: b\nUnknown for: c\n": true,
	} {
		if strings.Contains(out, part) != want {
			t.Errorf("want %q to appear = %t:\n%s%s", part, want, out, stderr)
		}
	}
}

func TestMigrateNamesUnprotectedNSQDs(t *testing.T) {
	t.Parallel()
	old, current, file := newMigration(t)
	old.responses["GET /topics"] = []byte(`{"topics":[]}`)
	current.responses["GET /v1/producers?limit=1000&state=open"] = api.ProducersPage{}
	peer := api.PeerStatus{
		Name: "a", Role: api.RoleLeader, Health: api.HealthOK, TCPAddress: "127.0.0.1:1", Version: "0.6.0",
		Coverage: &api.RepairCoverage{Unreachable: 1, First: []api.UnreachableNSQD{{Producer: "hidden:4150"}}},
	}
	peer.Unverified = []api.UnverifiedClient{{Producer: "slow:4150", Reason: "timeout"}}
	current.responses["GET /v1/status"] = api.Status{State: api.StateHealthy, Peers: []api.PeerStatus{peer}}
	for _, step := range []string{"add", "verify", "cutover"} {
		code, _, stderr := call(t, nil, "migrate", step, "--file", file)
		for _, want := range []string{"hidden:4150", "-broadcast-http-port", "slow:4150"} {
			if code != exitOK || !strings.Contains(stderr, want) {
				t.Errorf("%s: exit code %d, want %q in: %s", step, code, want, stderr)
			}
		}
	}
}

func TestMigrateSuggestsDeletingOnlyAfterAnNSQDFailed(t *testing.T) {
	t.Parallel()
	old, current, _ := newMigration(t)
	current.responses["GET /v1/producers?limit=1000&state=open"] = api.ProducersPage{}
	current.responses["GET /v1/status"] = api.Status{Peers: []api.PeerStatus{{
		Role: api.RoleLeader, Health: api.HealthOK, TCPAddress: testutil.FreeAddress(t),
	}}}
	unconfirmed := newFakePeer(t, map[string]any{"GET /config/" + nsqapi.NSQDLookupds: []string{}})
	for nsqd, want := range map[string]int{unconfirmed.address: exitUsage, testutil.FreeAddress(t): exitFailed} {
		plan, err := json.Marshal(migrate.Plan{
			From: []string{old.address}, To: []string{current.address}, NSQDs: map[string][]string{nsqd: {}},
		})
		must(t, err)
		code, _, stderr := call(t, nil, "migrate", "add", "--file", saveFile(t, plan))
		if code != want || strings.Contains(stderr, "If an nsqd is gone") != (want == exitFailed) {
			t.Errorf("exit code %d, want %d: %s", code, want, stderr)
		}
	}
}

func TestSettingsArePrintedAsFlagsToo(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	printSettings(&output.Printer{Streams: output.Streams{Out: &out}}, []*migrate.Target{
		{Address: "admin:4171", Setting: nsqapi.NSQAdminLookupds, Want: []string{"a:4161"}},
		{Address: "nsqd:4151", Setting: nsqapi.NSQDLookupds, Want: []string{"a:4160", "[::1]:4160"}},
	})
	const want = "  -lookupd-tcp-address=a:4160 -lookupd-tcp-address='[::1]:4160'   # nsqd:4151\n" +
		"  -lookupd-http-address=a:4161   # admin:4171\n"
	if !strings.HasSuffix(out.String(), want) {
		t.Error(&out)
	}
}
