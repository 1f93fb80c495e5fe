package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func TestExitCodes(t *testing.T) {
	t.Parallel()
	status := func(state api.State) string {
		return peer(t, 200, map[string]any{"/v1/status": api.Status{State: state}})
	}
	readyz := func(status int) string { return peer(t, status, map[string]any{"/readyz?exclude=quorum": ""}) }
	found := map[string]any{"channels": []string{}, "producers": []string{}}
	for _, test := range []struct {
		name string
		args []string
		want int
	}{
		{"healthy", []string{"status", "-a", status(api.StateHealthy)}, exitOK},
		{"starting", []string{"status", "-a", status(api.StateStarting)}, exitUnhealthy},
		{"no quorum", []string{"status", "-a", status(api.StateNoQuorum)}, exitNoQuorum},
		{"no quorum, JSON", []string{"status", "-o", "json", "-a", status(api.StateNoQuorum)}, exitNoQuorum},
		{"nobody answers", []string{"status", "-a", testutil.FreeAddress(t)}, exitFailed},
		{"ready", []string{"status", "--local", "-q", "-a", readyz(200)}, exitOK},
		{"not ready", []string{"status", "--local", "-q", "-a", readyz(503)}, exitUnhealthy},
		{"found", []string{"lookup", "t", "-a", peer(t, 200, map[string]any{"/lookup?topic=t": found})}, exitOK},
		{"unknown topic", []string{"lookup", "t", "-a", peer(t, 404,
			map[string]any{"/lookup?topic=t": map[string]string{"message": "TOPIC_NOT_FOUND"}})}, exitFailed},
		{"lookup without quorum", []string{
			"lookup", "t", "-a",
			peer(t, 503, map[string]any{"/lookup?topic=t": emptyWith("NO_QUORUM")}),
		}, exitNoQuorum},
		{"unknown option", []string{"status", "-addres", "x"}, exitUsage},
		{"unknown command", []string{"statsu"}, exitUsage},
		{"unknown output", []string{"status", "-o", "yaml"}, exitUsage},
		{"no topic", []string{"lookup"}, exitUsage},
		{"timeout of 0", []string{"status", "-timeout", "0s"}, exitUsage},
		{"dev that does not run", []string{"dev", "kill", "a", "-dir", t.TempDir()}, exitFailed},
	} {
		t.Run(test.name, func(t *testing.T) {
			if code, out, stderr := call(t, nil, test.args...); code != test.want {
				t.Errorf("exit code %d, want %d\n%s%s", code, test.want, out, stderr)
			}
		})
	}
}

func TestErrorsSayWhatNext(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		args []string
		want string
	}{
		{[]string{"statsu"}, "did you mean status?"},
		{[]string{"dev", "kil"}, "did you mean kill?"},
		{[]string{"status", "-addres=x"}, "did you mean --address?"},
		{[]string{"peer", "remove", "c", "--dryrun"}, "did you mean --dry-run?"},
		{[]string{"status", "--bogus"}, "unknown flag: --bogus\nSee: lookupctl status --help"},
		{
			[]string{"lookup", "t", "-a", peer(t, 503, map[string]any{"/lookup?topic=t": emptyWith("NO_QUORUM")})},
			"--stale",
		},
		{[]string{
			"topic", "create", "t", "-a",
			peer(t, 503, map[string]any{
				"/topic/create?topic=t&relist=true": map[string]string{"message": "NO_QUORUM"},
			}),
		}, "The change may or may not have been applied"},
		{[]string{"status", "-a", testutil.FreeAddress(t)}, "is lookupd running"},
		{[]string{"dev", "kill", "a", "-dir", t.TempDir()}, "lookupctl dev"},
	} {
		if _, _, stderr := call(t, nil, test.args...); !strings.Contains(stderr, test.want) {
			t.Errorf("%v: %q does not say %q", test.args, stderr, test.want)
		}
	}
}

func removal() api.Removal {
	return api.Removal{Sentence: "voters 3 -> 2, can lose 1 -> 0", Name: "c", ID: "c-00000003", HasQuorum: true}
}

func newClusterPeer(t *testing.T) *fakePeer {
	t.Helper()
	done := removal()
	done.HandedOverTo = "a"
	lookup := map[string]any{"channels": []string{"c1", "c2"}, "producers": []any{
		map[string]any{
			"broadcast_address": "n1", "tcp_port": 4150, "http_port": 4151, "hostname": "h",
			"version": "1.3.0",
		},
	}}
	ping := 1.5
	return newFakePeer(t, map[string]any{
		"GET /v1/status":                             degraded(),
		"GET /v1/status?consistency=stale":           degraded(),
		"DELETE /v1/peers/c?dry_run=true":            removal(),
		"DELETE /v1/peers/c-00000003?dry_run=true":   removal(),
		"DELETE /v1/peers/c-00000003":                done,
		"DELETE /v1/peers/b?dry_run=true":            http.StatusConflict,
		"DELETE /v1/peers/b?dry_run=true&force=true": removal(),
		"POST /v1/leader/transfer?to=b": api.Transfer{Sentence: "leader c -> b, " +
			"writes paused 180ms", Old: "c", New: "b", PauseMS: 180},
		"POST /v1/leader/transfer?timeout=4s": api.Transfer{
			Sentence: "leader c -> a, writes paused 80ms",
			Old:      "c", New: "a", PauseMS: 80,
		},
		"POST /v1/leader/transfer": api.Transfer{
			Sentence: "leader c -> a, writes paused 90ms",
			Old:      "c", New: "a", PauseMS: 90,
		},
		"POST /v1/leader/transfer?dry_run=true&to=b": api.Transfer{Sentence: "leader c -> b, " +
			"writes would pause for a moment", Old: "c", New: "b", DryRun: true},
		"GET /v1/autopilot": api.AutopilotState{
			Sentence: "All healthy; can lose 1.",
			Servers: []api.AutopilotServer{{
				Name: "a", ID: "a-00000001", Status: "alive", Role: "voter",
				Healthy: true,
			}}, Settings: api.AutopilotSettings{MinQuorum: 3},
		},
		"GET /topics":                                 map[string]any{"topics": []string{"orders", "payments"}},
		"GET /channels?topic=orders":                  map[string]any{"channels": []string{"c1", "c2"}},
		"GET /lookup?topic=orders":                    lookup,
		"POST /topic/create?topic=orders":             struct{}{},
		"POST /topic/create?topic=orders&relist=true": struct{}{},
		"POST /topic/delete?topic=orders":             struct{}{},

		"POST /channel/create?channel=c1&relist=true&required=true&topic=orders": struct{}{},

		"POST /channel/delete?channel=c1&topic=orders":      struct{}{},
		"POST /topic/tombstone?node=n1%3A4151&topic=orders": struct{}{},
		"GET /v1/producers?limit=1000": api.ProducersPage{Producers: []api.ProducerState{{
			ID: "n1:4150", ProducerInfo: registry.ProducerInfo{
				Hostname: "h", BroadcastAddress: "n1", TCPPort: 4150,
				HTTPPort: 4151, Version: "1.3.0",
			},
			Sessions: []api.ProducerSession{
				{ID: "s1", Peer: "a", State: "open", LastPing: &ping},
				{ID: "s2", Peer: "b", State: "orphan"},
			},
		}}, Next: "n1:4150"},
		"GET /v1/topics/orders": api.TopicState{Producers: []api.TopicProducer{{
			ID: "n1:4150", ProducerInfo: registry.ProducerInfo{BroadcastAddress: "n1", TCPPort: 4150, HTTPPort: 4151},
		}}},
		"GET /v1/producers?after=n1%3A4150&limit=1000": api.ProducersPage{Producers: []api.ProducerState{
			{ID: "n2:4150"},
		}},
		"GET /v1/producers?limit=1000&prefix=n1%3A4150": api.ProducersPage{Producers: []api.ProducerState{{
			ID: "n1:4150", Sessions: []api.ProducerSession{{Peer: "a", State: "open", LastPing: &ping}},
		}}},
	})
}

func TestCommandsSendRequestsAndPrintResults(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		args    string
		code    int
		out     string // in what is printed
		changes []string
	}{
		{"peers -o name", 0, "a\nb\nc\n", nil},
		{"members -o name", 0, "a\nb\nc\n", nil},
		{
			"operator raft list-peers -o csv", 0,
			"NAME,ROLE,HEALTH,LAG,VERSION,SESSIONS,HTTP,PEER,ID,FREE DISK\na,voter,down", nil,
		},
		{"peers -o wide", 0, "b-00000001", nil},
		{"peer show b", 0, "b-00000001", nil},
		{"peer show nobody", 1, "known peers: a, b, c", nil},
		{"peer remove c --dry-run", 0, "voters 3 -> 2, can lose 1 -> 0\n", []string{"DELETE /v1/peers/c?dry_run=true"}},
		{"peer remove c", 2, "--yes", []string{"DELETE /v1/peers/c?dry_run=true"}},
		{
			"peer remove c -y", 0, "It led; a leads now.\nRemoved c.",
			[]string{"DELETE /v1/peers/c?dry_run=true", "DELETE /v1/peers/c-00000003"},
		},
		{
			"operator raft remove-peer -id=c -yes", 0, "Removed c.",
			[]string{"DELETE /v1/peers/c?dry_run=true", "DELETE /v1/peers/c-00000003"},
		},
		{
			"peer remove b -y", 1,
			"WOULD_LOSE_QUORUM: the remaining peers would have no quorum (voters 3 -> 2, of which 1 up: " +
				"no quorum)\nstart the peers",
			[]string{"DELETE /v1/peers/b?dry_run=true"},
		},
		{"peer remove b --force --dry-run", 0, "voters", []string{"DELETE /v1/peers/b?dry_run=true&force=true"}},
		{"member add x", 2, "-join", nil},
		{"leader show", 0, "c\n", nil},
		{"leader transfer b", 0, "leader c -> b, writes paused 180ms\n", []string{"POST /v1/leader/transfer?to=b"}},
		{
			"leader transfer b --dry-run", 0, "leader c -> b, writes would pause for a moment\n",
			[]string{"POST /v1/leader/transfer?dry_run=true&to=b"},
		},
		{"move-leader", 0, "leader c -> a, writes paused 90ms\n", []string{"POST /v1/leader/transfer"}},
		{"leader transfer --timeout 5s", 0, "80ms", []string{"POST /v1/leader/transfer?timeout=4s"}},
		{"leader transfer -o json", 0, `"pause_ms":90`, []string{"POST /v1/leader/transfer"}},
		{"autopilot state", 0, "All healthy; can lose 1.\n", nil},
		{"operator autopilot state", 0, "alive", nil},
		{"autopilot config", 0, "MinQuorum", nil},
		{"topics", 0, "TOPIC\norders\npayments\n", nil},
		{"topics -o name", 0, "orders\npayments\n", nil},
		{"topics -output json", 0, `{"topics":["orders","payments"]}`, nil},
		{"channels orders -o csv", 0, "CHANNEL\nc1\nc2\n", nil},
		{"topic show orders", 0, "orders: 1 nsqd, 2 channels: c1 c2\n", nil},
		{
			"topic create orders", 0, "Created topic orders (index 17).\n",
			[]string{"POST /topic/create?topic=orders&relist=true"},
		},
		{"topic create orders --dry-run", 0, "Would create topic orders.\n", nil},
		{"topic delete orders --dry-run", 0, "removes 1 nsqd and 2 channels", nil},
		{"topic delete orders", 2, "--yes", nil},
		{
			"topic delete orders -y", 0, "Deleted topic orders (index 17).\n",
			[]string{"POST /topic/delete?topic=orders"},
		},
		{
			"topic tombstone orders n1:4151 -y", 0, "Tombstoned n1:4151 in topic orders",
			[]string{"POST /topic/tombstone?node=n1%3A4151&topic=orders"},
		},
		{
			"topic tombstone orders n1:4150 -y", 0, "Tombstoned n1:4151 in topic orders",
			[]string{"POST /topic/tombstone?node=n1%3A4151&topic=orders"},
		},
		{"topic tombstone orders n2:4151 -y", 1, "the tombstone has no effect", nil},
		{
			"channel create orders c1", 0, "Created channel c1 of topic orders",
			[]string{"POST /channel/create?channel=c1&relist=true&required=true&topic=orders"},
		},
		{
			"channel delete orders c1 -y", 0, "Deleted channel c1 of topic orders",
			[]string{"POST /channel/delete?channel=c1&topic=orders"},
		},
		{"topic tombstone orders n2:4151 --dry-run", 0, "the tombstone has no effect", nil},
		{"channel delete orders c9 --dry-run", 1, `topic "orders" has no channel "c9"`, nil},
		{"channel delete orders c9 -y", 1, `topic "orders" has no channel "c9"`, nil},
		{"producers -o name", 0, "n1:4150\nn2:4150\n", nil},
		{"producers", 0, "a, b (orphan)", nil},
		{"producer show n1:4150", 0, "1.5s", nil},
		{"nsqd show n1:4150", 0, "1.5s", nil},
		{"nsqd sessions", 0, "a, b (orphan)", nil},
		{"nsqd sessions", 0, "NSQD  ", nil},
		{"producers -o csv", 0, "NSQD,", nil},
		{"lookup orders -o csv", 0, "NSQD,", nil},
		{"peer shwo a", 2, "did you mean show?", nil},
		{"topic create", 2, "got 0 arguments; usage: lookupctl topic create TOPIC", nil},
		{"peers -o yaml", 2, "table, wide, json, csv, name", nil},
		{"peer remove c --token-file /nothing", 2, "/nothing", nil},
	} {
		t.Run(test.args, func(t *testing.T) {
			p := newClusterPeer(t)
			code, out, stderr := call(t, nil, append(strings.Fields(test.args), "-a", p.address)...)
			if code != test.code || !strings.Contains(out+stderr, test.out) {
				t.Errorf("exit code %d, want %d and %q:\n%s%s", code, test.code, test.out, out, stderr)
			}
			if changes := p.changes(); !slices.Equal(changes, test.changes) {
				t.Errorf("asked %v, want %v", changes, test.changes)
			}
		})
	}
}

func TestManWritesPagesForVisibleCommands(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "man")
	if code, _, stderr := call(t, nil, "man", dir); code != exitOK {
		t.Fatal(stderr)
	}
	page, err := os.ReadFile(filepath.Join(dir, "lookupctl-snapshot-restore.1"))
	if err != nil || !bytes.Contains(page, []byte(`.TH "LOOKUPCTL" "1"`)) ||
		!bytes.Contains(page, []byte("also delete topics and channels that are not in the file")) {
		t.Errorf("%v: %s", err, page)
	}
	if _, err := os.Stat(filepath.Join(dir, "lookupctl-members.1")); err == nil {
		t.Error("there is a page for a hidden word")
	}
	if code, _, stderr := call(t, nil, "man", "--markdown", dir); code != exitOK {
		t.Fatal(stderr)
	}
	if _, err := os.Stat(filepath.Join(dir, "lookupctl_status.md")); err != nil {
		t.Error(err)
	}
}

// TestReleasedCommandsStillExist checks that the recorded commands and flags exist, unless the changelog removes them.
func TestReleasedCommandsStillExist(t *testing.T) {
	t.Parallel()
	removed := []string{}
	paths, err := filepath.Glob("../../test/released/testdata/*/commands.txt")
	if err != nil || len(paths) == 0 {
		t.Fatal(paths, err)
	}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		root := newRoot(&output.Printer{}, func(string) string { return "" })
		root.InitDefaultVersionFlag()
		root.InitDefaultHelpCmd()
		root.InitDefaultCompletionCmd()
		var command *cobra.Command
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if flag, isFlag := strings.CutPrefix(line, "--"); isFlag {
				if command != nil && command.Flag(flag) == nil &&
					!slices.Contains(removed, command.CommandPath()+" "+line) {
					t.Errorf("%s: %s --%s is gone", path, command.CommandPath(), flag)
				}
				continue
			}
			found, rest, err := root.Find(strings.Fields(line)[1:])
			if command = found; err != nil || len(rest) > 0 {
				t.Errorf("%s: %s is gone", path, line)
				command = nil // its flags are gone with it
				continue
			}
			command.InitDefaultHelpFlag()
		}
	}
}

// A rollback runs the newer lookupctl with older peers, which may lack a route.
func TestPeerWithoutARouteIsReportedAsTooOld(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"code":"NOT_FOUND","message":"there is no such route"}`)
	}))
	defer server.Close()
	for _, args := range []string{"events", "nsqd address", "nsqd address n1:4150 outside h"} {
		code, out, stderr := call(t, nil, append(strings.Fields(args), "-a", server.URL)...)
		if code != exitFailed || out != "" || !strings.Contains(stderr, "is too old") {
			t.Errorf("%s: exit code %d: %s%s", args, code, out, stderr)
		}
	}
}

func TestWriteToAnotherProgramIsAnError(t *testing.T) {
	t.Parallel()
	nsqd := peer(t, 200, map[string]any{"/topic/create?topic=t&relist=true": ""})
	code, _, stderr := call(t, nil, "topic", "create", "t", "-a", nsqd)
	if code != exitFailed || !strings.Contains(stderr, "not a lookupd") {
		t.Error(code, stderr)
	}
}
