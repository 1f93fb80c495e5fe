package main

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
)

// listenOffLoopback listens at an IPv4 address of this host that is not a loopback address.
func listenOffLoopback(t *testing.T) net.Listener {
	t.Helper()
	addresses, err := net.InterfaceAddrs()
	must(t, err)
	for _, address := range addresses {
		if ip := netip.MustParsePrefix(address.String()).Addr(); ip.Is4() && !ip.IsLoopback() {
			listener, err := net.Listen("tcp", net.JoinHostPort(ip.String(), "0"))
			must(t, err)
			return listener
		}
	}
	testutil.SkipMissing(t, "an address other than loopback")
	return nil
}

func TestMigrateSendsAdminRequestsFromLoopbackFirst(t *testing.T) {
	t.Parallel()
	for name, isLoopbackAdmin := range map[string]bool{"default": true, "-admin-cidr without loopback": false} {
		old, current, _ := newMigration(t)
		current.responses[clientsRequest] = api.Clients{}
		var refused, admitted, translated atomic.Int32
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fromLoopback := netip.MustParseAddrPort(r.RemoteAddr).Addr().IsLoopback()
			needsAdmin := r.URL.Path == api.PathImport || r.URL.Path == api.PathClients
			switch {
			case needsAdmin && fromLoopback != isLoopbackAdmin:
				refused.Add(1)
				w.WriteHeader(http.StatusForbidden)
				return
			case needsAdmin:
				admitted.Add(1)
			case fromLoopback: // The source address selects the network for which a peer translates addresses.
				translated.Add(1)
			}
			current.ServeHTTP(w, r)
		}))
		must(t, server.Listener.Close())
		server.Listener = listenOffLoopback(t)
		server.Start()
		t.Cleanup(server.Close)
		plan, err := json.Marshal(migrate.Plan{From: []string{old.address}, To: []string{server.URL}})
		must(t, err)
		file := saveFile(t, plan)
		for _, step := range []string{"import", "rollback --finish --dry-run"} {
			if code, _, stderr := call(t, nil, append(strings.Fields("migrate "+step), "--file", file)...); code != 0 {
				t.Errorf("%s: %s: exit code %d: %s", name, step, code, stderr)
			}
		}
		wasRefusedInVain := isLoopbackAdmin && refused.Load() > 0
		if wasRefusedInVain || admitted.Load() != 2 || translated.Load() > 0 {
			t.Errorf("%s: %d admin requests were refused and %d admitted; %d others came from loopback",
				name, refused.Load(), admitted.Load(), translated.Load())
		}
	}
}
