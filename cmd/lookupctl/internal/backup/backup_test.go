package backup

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/client"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestPlanRestore(t *testing.T) {
	inUse := Snapshot{
		Names:      Names{"t": {"idle", "used"}, "u": {"c"}},
		registered: map[registry.Name]bool{{Topic: "t"}: true, {Topic: "t", Channel: "used"}: true},
	}
	address := func(network, host string) registry.NetworkAddress {
		return registry.NetworkAddress{NSQD: "n:4150", Network: network, Host: host}
	}
	for name, tt := range map[string]struct {
		current, saved Snapshot
		replace, force bool
		changes        string
		kept           int
		drains         []registry.ProducerID
	}{
		"missing names are created": {
			current: Snapshot{Names: Names{"t": {"a"}}}, saved: Snapshot{Names: Names{"t": {"a", "b"}, "u": {"c"}}},
			changes: "[+ t / b + u + u / c]",
		},
		"ephemeral names are not created": {
			saved:   Snapshot{Names: Names{"t": {"c#ephemeral"}, "u#ephemeral": {"c"}}},
			changes: "[+ t]",
		},
		"ephemeral names are not deleted": {
			current: Snapshot{Names: Names{"t": {"c#ephemeral"}, "u#ephemeral": nil}},
			saved:   Snapshot{Names: Names{"t": nil}}, replace: true, changes: "[]",
		},
		"topics that were deleted after the backup are relisted": {
			current: Snapshot{
				Names: Names{"before": nil, "after": nil}, recreated: map[string]uint64{"before": 7, "after": 8},
			},
			saved:   Snapshot{SnapshotInfo: fsm.SnapshotInfo{Index: 7}, Names: Names{"before": nil, "after": nil}},
			changes: "[+ nsqds that still have after]",
		},
		"nothing is deleted without replace": {current: inUse, force: true, changes: "[]"},
		"replace keeps what an nsqd has": {
			current: inUse, saved: Snapshot{Names: Names{"t": nil}}, replace: true,
			changes: "[- t / idle - u]", kept: 1,
		},
		"a topic that is kept loses its unused channels": {
			current: inUse, replace: true, changes: "[- t / idle - u]", kept: 2,
		},
		"every topic in use is kept": {
			current: Snapshot{
				Names:      Names{"t": {"c"}, "u": {"c"}},
				registered: map[registry.Name]bool{{Topic: "t"}: true, {Topic: "u"}: true},
			},
			replace: true, changes: "[- t / c - u / c]", kept: 2,
		},
		"every topic of another cluster's backup is relisted": {
			current: Snapshot{Names: Names{"t": nil, "u": nil}, recreated: map[string]uint64{"t": 1, "u": 1}},
			saved: Snapshot{
				SnapshotInfo: fsm.SnapshotInfo{ClusterID: "other", Index: 7}, Names: Names{"t": nil, "u": nil},
			},
			changes: "[+ nsqds that still have t + nsqds that still have u]",
		},
		"another nsqd's address in the network is no substitute": {
			current: Snapshot{addresses: []registry.NetworkAddress{{NSQD: "m:4150", Network: "vpn"}}},
			saved:   Snapshot{addresses: []registry.NetworkAddress{address("vpn", "old")}},
			changes: "[+ address of n:4150 in vpn]",
		},
		"force deletes what an nsqd has": {current: inUse, replace: true, force: true, changes: "[- t - u]"},
		"addresses are added but not overwritten": {
			current: Snapshot{addresses: []registry.NetworkAddress{address("office", "new")}},
			saved:   Snapshot{addresses: []registry.NetworkAddress{address("office", "old"), address("vpn", "old")}},
			changes: "[+ address of n:4150 in vpn]",
		},
		"drains are only reported": {
			current: Snapshot{drained: []registry.ProducerID{"a:4150"}},
			saved:   Snapshot{drained: []registry.ProducerID{"a:4150", "b:4150"}},
			changes: "[]", drains: []registry.ProducerID{"b:4150"},
		},
	} {
		got := PlanRestore(tt.current, tt.saved, tt.replace, tt.force)
		if fmt.Sprint(got.Changes) != tt.changes || got.Kept != tt.kept || !slices.Equal(got.Drains, tt.drains) {
			t.Errorf("%s: got %v, want %v, %d kept and the drains %v", name, got, tt.changes, tt.kept, tt.drains)
		}
	}
}

func TestConfirmedOmitsChangesThatTheOperatorHasNotSeen(t *testing.T) {
	shown := PlanRestore(Snapshot{Names: Names{"gone": nil, "old": nil}}, Snapshot{}, true, false)
	now := PlanRestore(Snapshot{Names: Names{"new": nil, "old": nil}}, Snapshot{}, true, false)
	if got := fmt.Sprint(now.Confirmed(shown)); got != "[- old]" {
		t.Errorf("Confirmed() = %s, want [- old]", got)
	}
}

func TestConsentToOneChangeCoversNoOtherOfItsTopic(t *testing.T) {
	shown := Plan{Changes: []Change{{Topic: "t", kind: createName}, {Topic: "t", Channel: "a", kind: deleteName}}}
	now := Plan{Changes: []Change{{Topic: "t", kind: deleteName}, {Topic: "t", Channel: "b", kind: deleteName}}}
	if got := now.Confirmed(shown); len(got) > 0 {
		t.Errorf("Confirmed() = %v, want nothing", got)
	}
}

func TestPrunableListsChannelsBeforeTheirTopic(t *testing.T) {
	current := Snapshot{Names: Names{"t": {"a", "b"}, "u": {"c", "d"}}}
	plan := PlanRestore(current, Snapshot{Names: Names{"t": {"a"}, "v": nil}}, true, false)
	want := []api.Name{{Topic: "t", Channel: "b"}, {Topic: "u", Channel: "c"}, {Topic: "u", Channel: "d"}, {Topic: "u"}}
	if got := current.Prunable(plan.Changes); !slices.Equal(got, want) {
		t.Errorf("Prunable() = %v, want %v", got, want)
	}
}

func clientOf(server *httptest.Server) *client.Client {
	return &client.Client{Addresses: []string{server.URL}, Transport: &http.Transport{}, Timeout: testutil.Timeout}
}

func TestApplySendsDeletionsFirstAndKeepsToTheBatchLimit(t *testing.T) {
	var channels []string
	for i := range 2 * api.MaxImportChanges {
		channels = append(channels, fmt.Sprint("c", i))
	}
	changes := append(Creations(nil, Names{"new": channels}), Deletions(Names{"old": {"c"}}, Names{"old": nil})...)
	requests := make(chan api.Import, len(changes))
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var request api.Import
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
		}
		requests <- request
	}))
	defer server.Close()
	if err := Apply(t.Context(), clientOf(server), changes, func(int) {}); err != nil {
		t.Fatal(err)
	}
	close(requests)
	if first := <-requests; fmt.Sprint(first.Delete) != "[{old [c]}]" || first.Create != nil {
		t.Errorf("the first request is %+v, want only the deletion", first)
	}
	var created []string
	for request := range requests {
		if len(request.Create) != 1 || 1+len(request.Create[0].Channels) > api.MaxImportChanges {
			t.Fatalf("a request is %+v, want one topic and at most %d names", request, api.MaxImportChanges)
		}
		created = append(created, request.Create[0].Channels...)
	}
	if !slices.Equal(created, channels) {
		t.Errorf("the requests create %s", strings.Join(created, " "))
	}
}

func TestApplySendsEachKindOfChangeUntilOneFails(t *testing.T) {
	address := registry.NetworkAddress{NSQD: "n:1", Network: "vpn", Host: "h", TCPPort: 2, HTTPPort: 3}
	plan := PlanRestore(
		Snapshot{Names: Names{"t": {"a", "b"}, "u": {"c"}, "v": {"d"}}},
		Snapshot{Names: Names{"t": {"e"}, "u": {"f"}}, addresses: []registry.NetworkAddress{address}}, true, false)
	all := []string{
		`/v1/import {"create":null,"delete":[{"topic":"t","channels":["a","b"]},{"topic":"u","channels":["c"]},` +
			`{"topic":"v","channels":null}]}`,
		`/v1/import {"create":[{"topic":"t","channels":["e"]},{"topic":"u","channels":["f"]}],"delete":null}`,
		api.PathAddresses + "/n:1?address=h%3A2&http_port=3&network=vpn ",
	}
	for accepted, wantErr := range []string{"applied 0 of 7", "applied 4 of 7", "applied 6 of 7", "<nil>"} {
		var mu sync.Mutex
		var requests []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body) // The comparison below fails if the body is incomplete.
			mu.Lock()
			defer mu.Unlock()
			requests = append(requests, r.URL.String()+" "+string(body))
			if len(requests) > accepted {
				w.WriteHeader(http.StatusConflict)
			}
		}))
		err := Apply(t.Context(), clientOf(server), plan.Changes, func(int) {})
		server.Close()
		want := all[:min(accepted+1, len(all))]
		if !slices.Equal(requests, want) || !strings.HasPrefix(fmt.Sprint(err), wantErr) {
			t.Errorf("got %q and the error %v, want %q and %s", requests, err, want, wantErr)
		}
	}
}
