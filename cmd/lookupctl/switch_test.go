package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/registry"
)

const (
	getNSQDLookupds = "GET /config/" + nsqapi.NSQDLookupds
	putNSQDLookupds = "PUT /config/" + nsqapi.NSQDLookupds
	getNSQDStats    = "GET /stats?format=json&include_mem=false&topic="
)

// migratingNSQD is a fake nsqd between the nsqlookupd old:4160 and the peer new:4160. Both list it, and have no topics.
type migratingNSQD struct {
	*fakePeer
	old, current *fakePeer
	file         string   // file is the path of the plan.
	initial      []string // initial is the nsqd's list before any change.
	info         registry.ProducerInfo
}

// newMigrationServer is newFakePeer without keep-alives. An idle connection would stop the clock of synctest.
func newMigrationServer(t *testing.T, responses map[string]any) *fakePeer {
	t.Helper()
	p := &fakePeer{responses: responses}
	server := httptest.NewUnstartedServer(p)
	server.Config.SetKeepAlivesEnabled(false)
	server.Start()
	t.Cleanup(server.Close)
	p.address = server.Listener.Addr().String()
	return p
}

func newMigratingNSQD(t *testing.T, lookupds ...string) *migratingNSQD {
	t.Helper()
	n := &migratingNSQD{initial: lookupds}
	n.fakePeer = newMigrationServer(t, map[string]any{
		getNSQDStats: nsqstats.Stats{}, putNSQDLookupds: "OK",
		getNSQDLookupds: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_ = json.NewEncoder(w).Encode(n.lookupds(t))
		}),
	})
	port := int(netip.MustParseAddrPort(n.address).Port())
	info := registry.ProducerInfo{BroadcastAddress: "127.0.0.1", TCPPort: port, HTTPPort: port}
	n.info, n.responses["GET /info"] = info, info
	producers := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		p := api.ProducerState{
			ID: info.ID(), ProducerInfo: info, Sessions: []api.ProducerSession{{Peer: "new", State: api.SessionOpen}},
		}
		p.RemoteAddress = "127.0.0.1:" + strconv.Itoa(len(n.changes())) // Each change opens a connection.
		_ = json.NewEncoder(w).Encode(api.ProducersPage{Producers: []api.ProducerState{p}})
	})
	n.old = newMigrationServer(t, map[string]any{
		"GET /topics": []byte(`{"topics":[]}`),
		"GET /nodes":  map[string][]registry.Node{"producers": {{ProducerInfo: info}}},
	})
	n.current = newMigrationServer(t, map[string]any{
		"GET /topics": []byte(`{"topics":[]}`), clientsRequest: api.Clients{},
		"GET /v1/status":               api.Status{Peers: []api.PeerStatus{{Name: "new", TCPAddress: "new:4160"}}},
		"GET /v1/nsqds":                api.NSQDs{NSQDs: []registry.NSQD{{ProducerInfo: info, Announced: info.ID()}}},
		"GET /v1/producers?limit=1000": producers, "GET /v1/producers?limit=1000&state=open": producers,
	})
	plan, err := json.Marshal(migrate.Plan{
		From: []string{n.old.address}, FromTCP: []string{"old:4160"}, To: []string{n.current.address},
	})
	must(t, err)
	n.file = saveFile(t, plan)
	return n
}

// lookupds returns the last list that the nsqd was sent, or else its initial one.
func (n *migratingNSQD) lookupds(t *testing.T) (list []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.bodies) == 0 {
		return n.initial
	}
	if err := json.Unmarshal([]byte(n.bodies[len(n.bodies)-1]), &list); err != nil {
		t.Error(err)
	}
	return list
}

// call runs a command at a terminal with the clock of synctest, and returns standard output followed by standard error.
func (n *migratingNSQD) call(t *testing.T, answer, command string) (code int, printed string) {
	t.Helper()
	args := append(strings.Fields(command), "-a", n.current.address)
	if args[0] == "migrate" {
		args = append(args, "--file", n.file)
	}
	synctest.Test(t, func(t *testing.T) {
		var out, stderr string
		code, out, stderr = callAtTerminal(t, answer+"\n", args...)
		printed = out + stderr
	})
	return code, printed
}

func TestSwitchChangesOnlyWhatItShowedAndOnlyAfterConsent(t *testing.T) {
	t.Parallel()
	const both = "new:4160 old:4160"
	for _, step := range []struct{ command, before, after, add, remove, done string }{
		{"migrate add", "old:4160", both, "new:4160", "", "Next: lookupctl migrate verify"},
		{"migrate cutover", both, "new:4160", "", "old:4160", "You can stop the nsqlookupds"},
		{"migrate rollback", "new:4160", both, "old:4160", "", "and still lookupd"},
		{"migrate rollback --finish", both, "old:4160", "", "new:4160", "You can stop lookupd"},
		{"nsqd set-lookupds", "", "new:4160", "new:4160", "", "To keep this after a restart"},
	} {
		n := newMigratingNSQD(t, strings.Fields(step.before)...)
		row := strings.Join([]string{n.address, step.add, step.remove}, ",") + "\n"
		for flags, want := range map[string]int{" -o csv": exitFailed, " -o csv --dry-run --yes": exitOK} {
			code, printed := n.call(t, "n", step.command+flags)
			if code != want || len(n.changes()) > 0 || !strings.Contains(printed, row) ||
				strings.Contains(printed, step.done) {
				t.Errorf("%s%s: exit code %d after %v: %s", step.command, flags, code, n.changes(), printed)
			}
		}
		code, printed := n.call(t, "y", step.command)
		setting := nsqapi.NSQDLookupds + ` = ["` + strings.ReplaceAll(step.after, " ", `", "`) + `"]`
		if code != exitOK || !slices.Equal(n.lookupds(t), strings.Fields(step.after)) ||
			!strings.Contains(printed, setting) || !strings.Contains(printed, step.done) {
			t.Errorf("%s: exit code %d with the list %v: %s", step.command, code, n.lookupds(t), printed)
		}
	}
}

func TestFailedSwitchDoesNotDeclareTheNSQLookupdsUnused(t *testing.T) {
	t.Parallel()
	for want, inject := range map[string]func(*migratingNSQD){
		"cannot read the addresses": func(n *migratingNSQD) { n.responses[getNSQDLookupds] = http.StatusBadGateway },
		"status 403":                func(n *migratingNSQD) { n.responses[putNSQDLookupds] = http.StatusForbidden },
		"new is down": func(n *migratingNSQD) {
			n.current.responses["GET /v1/status"] = api.Status{Peers: []api.PeerStatus{{Name: "new"}}}
		},
		"not connected to peer new": func(n *migratingNSQD) {
			n.current.responses["GET /v1/producers?limit=1000&state=open"] = api.ProducersPage{}
		},
	} {
		n := newMigratingNSQD(t, "new:4160", "old:4160")
		inject(n)
		code, printed := n.call(t, "y", "migrate cutover")
		if code != exitFailed || !strings.Contains(printed, want) || strings.Contains(printed, "You can stop") {
			t.Errorf("exit code %d, want a failure with %q: %s", code, want, printed)
		}
		if want == "not connected to peer new" && strings.Contains(printed, nsqapi.NSQDLookupds) {
			t.Errorf("the operator is told to save a list that does not work: %s", printed)
		}
	}
}

func TestSettingsOmitAnNSQDWhoseListIsUnknown(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t)
	n.responses[getNSQDLookupds] = http.StatusBadGateway
	code, printed := n.call(t, "y", "nsqd set-lookupds")
	if code != exitFailed || strings.Contains(printed, nsqapi.NSQDLookupds+" =") {
		t.Errorf("exit code %d: %s", code, printed)
	}
}

func TestOnlyAnNSQAdminThatForbidsChangesIsNoFailure(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]int{http.StatusForbidden: exitOK, http.StatusBadGateway: exitFailed} {
		n := newMigratingNSQD(t, "new:4160", "old:4160")
		nsqadmin := newMigrationServer(t, map[string]any{"GET /config/" + nsqapi.NSQAdminLookupds: status})
		plan, err := json.Marshal(migrate.Plan{
			From: []string{n.old.address}, NSQAdmins: map[string][]string{nsqadmin.address: {"old:4161"}},
		})
		must(t, err)
		n.file = saveFile(t, plan)
		code, printed := n.call(t, "y", "migrate cutover")
		if code != want || !slices.Equal(n.lookupds(t), []string{"new:4160"}) ||
			!strings.Contains(printed, "cannot read the addresses of "+nsqadmin.address) {
			t.Errorf("status %d: exit code %d with the list %v: %s", status, code, n.lookupds(t), printed)
		}
	}
}

func TestSwitchThatCannotBePlannedFails(t *testing.T) {
	t.Parallel()
	n := newMigratingNSQD(t, "old:4160")
	n.current.responses["GET /v1/nsqds"] = http.StatusBadGateway
	for _, command := range []string{"migrate add", "migrate cutover", "nsqd set-lookupds"} {
		if code, printed := n.call(t, "y", command); code == exitOK || len(n.changes()) > 0 {
			t.Errorf("%s: exit code %d after %v: %s", command, code, n.changes(), printed)
		}
	}
}
