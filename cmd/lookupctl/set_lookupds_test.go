package main

import (
	"encoding/json"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/migrate"
	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// The command looks for the plan in the current directory, so these tests cannot be parallel.

func TestSetLookupdsKeepsAnNSQLookupdThatIsDownIfThePlanMayListIt(t *testing.T) {
	first, second := testutil.FreeAddress(t), testutil.FreeAddress(t)
	plan, err := json.Marshal(migrate.Plan{FromTCP: []string{first}})
	must(t, err)
	for _, test := range []struct {
		name, plan string
		kept       []string
		warning    string
	}{
		{name: "no plan", warning: "Warning: this removes"},
		{name: "a plan", plan: string(plan), kept: []string{first}, warning: "Warning: this removes " + second + ","},
		{name: "a damaged plan", plan: "{", kept: []string{first, second}, warning: "file cannot be read"},
	} {
		t.Chdir(t.TempDir())
		if test.plan != "" {
			must(t, os.WriteFile(defaultPlanFile, []byte(test.plan), 0o600))
		}
		n := newMigratingNSQD(t, first, second, "new:4160")
		code, printed := n.call(t, "y", "nsqd set-lookupds")
		beforePrompt, _, _ := strings.Cut(printed, "[y/N]")
		got, want := slices.Sorted(slices.Values(n.lookupds(t))), append(test.kept, "new:4160")
		slices.Sort(want)
		if code != exitOK || !slices.Equal(got, want) || !strings.Contains(beforePrompt, test.warning) {
			t.Errorf("%s: exit code %d with the list %v, want %v: %s", test.name, code, got, want, printed)
		}
	}
}

func TestSetLookupdsWithADamagedPlanKeepsTheAddressesOfEveryNSQD(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile(defaultPlanFile, []byte("{"), 0o600))
	n1 := newMigratingNSQD(t, "new:4160", testutil.FreeAddress(t))
	n2 := newMigratingNSQD(t, "new:4160", testutil.FreeAddress(t))
	var nsqds api.NSQDs
	var page api.ProducersPage
	for _, n := range []*migratingNSQD{n1, n2} {
		nsqds.NSQDs = append(nsqds.NSQDs, registry.NSQD{ProducerInfo: n.info, Announced: n.info.ID()})
		page.Producers = append(page.Producers, api.ProducerState{ID: n.info.ID(), ProducerInfo: n.info})
	}
	n1.current.responses["GET /v1/nsqds"], n1.current.responses["GET /v1/producers?limit=1000"] = nsqds, page
	code, printed := n1.call(t, "", "nsqd set-lookupds --dry-run")
	if code != exitOK || strings.Contains(printed, "REMOVE") || !strings.Contains(printed, n2.initial[1]) {
		t.Errorf("exit code %d: %s", code, printed)
	}
}

func TestSetLookupdsKeepsAnNSQLookupdThatReturnsDuringThePrompt(t *testing.T) {
	t.Chdir(t.TempDir())
	old := testutil.FreeAddress(t)
	n := newMigratingNSQD(t, old, "new:4160")
	user := slowUser{func() {
		listener, err := net.Listen("tcp", old)
		if err != nil {
			t.Error(err)
			return
		}
		t.Cleanup(func() { _ = listener.Close() })
		go func() {
			if conn, err := listener.Accept(); err == nil {
				defer conn.Close()
				_, _ = io.WriteString(conn, strings.Repeat("\x00\x00\x00\x02OK", 2))
				_, _ = io.Copy(io.Discard, conn)
			}
		}()
	}}
	streams := output.Streams{In: user, InTerminal: true}
	code, out, stderr := callWith(t, streams, nil, "nsqd", "set-lookupds", "-a", n.current.address)
	if code != exitOK || len(n.changes()) > 0 || !strings.Contains(stderr, "Keeping "+old+" after all") {
		t.Errorf("exit code %d after %v: %s%s", code, n.changes(), out, stderr)
	}
}
