package main

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// slowOperator answers the first prompt with yes after the cluster has changed, and no later one.
type slowOperator struct{ meanwhile func() }

func (o *slowOperator) Read(b []byte) (int, error) {
	if o.meanwhile == nil {
		return 0, io.EOF
	}
	o.meanwhile()
	o.meanwhile = nil
	return copy(b, "y\n"), nil
}

// callSlowly runs a command at a terminal, and replaces a response of the peer while the prompt is open.
func callSlowly(t *testing.T, p *fakePeer, args []string, request string, response any) (code int, stderr string) {
	t.Helper()
	return callAndAgree(t, p, args, func() { p.respond(request, response) })
}

// callAndAgree runs a command at a terminal, and calls meanwhile before it agrees to the first prompt.
func callAndAgree(t *testing.T, p *fakePeer, args []string, meanwhile func()) (code int, stderr string) {
	t.Helper()
	args = append(args, "-a", p.address)
	code, _, stderr = callWith(t, output.Streams{In: &slowOperator{meanwhile}, InTerminal: true}, nil, args...)
	return code, stderr
}

// wantNoChangeWithoutConsent runs a command as a dry run, without a terminal, and with a prompt that is declined.
func wantNoChangeWithoutConsent(t *testing.T, p *fakePeer, args ...string) {
	t.Helper()
	args = append(slices.Clone(args), "-a", p.address)
	dryRun, _, _ := call(t, nil, append(args, "--dry-run", "-y")...)
	script, _, _ := call(t, nil, args...)
	declined, _, _ := callAtTerminal(t, "n\n", args...)
	got, want := []int{dryRun, script, declined}, []int{exitOK, exitUsage, exitFailed}
	if !slices.Equal(got, want) || len(p.changes()) > 0 {
		t.Errorf("%q: exit codes %v, want %v; sent %q", args, got, want, p.changes())
	}
}

func TestRepeatedPromptShowsTheNewFacts(t *testing.T) {
	t.Parallel()
	p := newClusterPeer(t)
	grown := registry.Topic{Channels: []string{"c1", "c2", "c3"}}
	_, stderr := callSlowly(t, p, []string{"topic", "delete", "orders"}, "GET /lookup?topic=orders", grown)
	prompts := strings.Split(stderr, "[y/N]")
	if len(prompts) != 3 || !strings.Contains(prompts[0], "2 channels") || !strings.Contains(prompts[1], "3 channels") {
		t.Error(stderr)
	}
}

func TestNothingIsDeletedIfTheFactsCannotBeReadAgain(t *testing.T) {
	t.Parallel()
	p := newClusterPeer(t)
	const lookup = "GET /lookup?topic=orders"
	p.responses[lookup] = registry.Topic{} // A failed read has no facts either.
	code, stderr := callSlowly(t, p, []string{"topic", "delete", "orders"}, lookup, http.StatusConflict)
	if code != exitFailed || len(p.changes()) > 0 {
		t.Errorf("exit code %d, sent %q: %s", code, p.changes(), stderr)
	}
}

func TestPromptIsRepeatedIfItsFactsChange(t *testing.T) {
	t.Parallel()
	n1 := registry.ProducerInfo{BroadcastAddress: "n1", TCPPort: 4150, HTTPPort: 4151}
	n2 := registry.ProducerInfo{BroadcastAddress: "n2", TCPPort: 4150, HTTPPort: 4151}
	topic := func(channel string, nsqds ...registry.ProducerInfo) registry.Topic {
		return registry.Topic{Channels: []string{"c1", "c2", channel}, Producers: nsqds}
	}
	for _, test := range []struct {
		command   string
		meanwhile registry.Topic
		asksAgain bool
	}{
		{"topic delete orders", topic("tail#ephemeral", n1), false},
		{"topic delete orders", topic("new", n1), true},
		{"topic delete orders", topic("tail#ephemeral", n1, n2), true},
		{"channel delete orders c1", topic("new", n1, n2), true},
	} {
		p := newClusterPeer(t)
		code, stderr := callSlowly(t, p, strings.Fields(test.command), "GET /lookup?topic=orders", test.meanwhile)
		asked := strings.Count(stderr, "[y/N]") == 2
		if deleted := len(p.changes()) > 0; asked != test.asksAgain || deleted == test.asksAgain {
			t.Errorf("%s after %+v: exit code %d, sent %q: %s", test.command, test.meanwhile, code, p.changes(), stderr)
		}
	}
}

func TestRemovalAsksAgainOnlyIfTheToleranceHasFallen(t *testing.T) {
	t.Parallel()
	for canLose, asksAgain := range map[int]bool{0: true, 1: false, 2: false} {
		p, shown, current := newClusterPeer(t), removal(), removal()
		shown.After.CanLose, current.After.CanLose = 1, canLose
		p.responses["DELETE /v1/peers/c?dry_run=true"] = shown
		const secondDryRun = "DELETE /v1/peers/c-00000003?dry_run=true"
		_, stderr := callSlowly(t, p, []string{"peer", "remove", "c"}, secondDryRun, current)
		asked := strings.Count(stderr, "[y/N]") == 2
		removed := slices.Contains(p.changes(), "DELETE /v1/peers/c-00000003")
		if asked != asksAgain || removed == asksAgain {
			t.Errorf("the tolerance went from 1 to %d: sent %q: %s", canLose, p.changes(), stderr)
		}
	}
}

func TestForcedRemovalRisksOnlyTheQuorumThatItShowed(t *testing.T) {
	t.Parallel()
	for hasQuorum, want := range map[bool]string{true: "", false: "?force=true"} {
		p, plan := newClusterPeer(t), removal()
		plan.HasQuorum = hasQuorum
		p.responses["DELETE /v1/peers/c?dry_run=true&force=true"] = plan
		p.responses["DELETE /v1/peers/c-00000003?dry_run=true&force=true"] = plan
		callAtTerminal(t, "y\n", "peer", "remove", "c", "--force", "-a", p.address)
		if got := p.changes(); len(got) != 3 || got[2] != "DELETE /v1/peers/c-00000003"+want {
			t.Errorf("the plan has a quorum: %v; sent %q", hasQuorum, got)
		}
	}
}

func TestRestoreDeletesOnTheConditionsOfPrune(t *testing.T) {
	t.Parallel()
	p := newFakePeer(t, map[string]any{
		"GET /v1/snapshot":           snapshotOf(t, "one", create("gone/c", "used", "t")...),
		"POST /v1/prune":             api.Outcome{Changed: []api.Name{{Topic: "gone", Channel: "c"}, {Topic: "gone"}}},
		"POST /v1/snapshot/restored": struct{}{},
	})
	path := saveFile(t, snapshotOf(t, "one", create("t")...))
	code, out, stderr := call(t, nil, "snapshot", "restore", path, "--replace", "-y", "-a", p.address)
	if code != exitOK || out != "Restored: 1 change made.\n" || !strings.Contains(stderr, "Skipped 1 change") {
		t.Errorf("exit code %d\n%s%s", code, out, stderr)
	}
	const want = `{"names":[{"topic":"gone","channel":"c"},{"topic":"gone"},{"topic":"used"}],"listed_at":1}`
	if !slices.Equal(p.changes(), []string{"POST /v1/prune", "POST /v1/snapshot/restored"}) || p.bodies[0] != want {
		t.Errorf("sent %q with %q", p.changes(), p.bodies)
	}
}

// The cluster has no condition for addresses that are missing, so lookupctl must look again.
func TestRestoreComparesAgainAfterItsPrompt(t *testing.T) {
	t.Parallel()
	session := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: 1}
	nsqd := registry.ProducerInfo{BroadcastAddress: "n1", TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0"}
	p := newImportPeer(t, snapshotOf(t, "one", create("gone", "used")...))
	path := saveFile(t, snapshotOf(t, "one", registry.SetAddress{NSQD: nsqd.ID(), Network: "out", Host: "old"}))
	later := snapshotOf(t, "one", append(create("gone", "unconfirmed"),
		registry.SetAddress{NSQD: nsqd.ID(), Network: "out", Host: "new"},
		registry.OpenSession{Session: session, Producer: nsqd},
		registry.Register{Session: session, Producer: nsqd.ID(), Topic: "used"})...)
	code, stderr := callSlowly(t, p, []string{"snapshot", "restore", "--replace", path}, "GET /v1/snapshot", later)
	want := []string{`{"names":[{"topic":"gone"}],"listed_at":1}`, ""}
	if code != exitOK || !slices.Equal(p.bodies, want) || !strings.Contains(stderr, "Skipped 2 changes") {
		t.Errorf("exit code %d, sent %q: %s", code, p.bodies, stderr)
	}
}
