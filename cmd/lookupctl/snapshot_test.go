package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// snapshotOf is a snapshot of a cluster in which these commands were applied.
func snapshotOf(t *testing.T, clusterID string, commands ...registry.Command) []byte {
	t.Helper()
	return snapshotAt(t, clusterID, 1, commands...)
}

// snapshotAt is snapshotOf with the log index of the commands.
func snapshotAt(t *testing.T, clusterID string, index uint64, commands ...registry.Command) []byte {
	t.Helper()
	f, err := fsm.New(fsm.Config{
		Dir: t.TempDir(), ClusterID: func() string { return clusterID }, Logger: slog.New(slog.DiscardHandler),
		OnFatal: func(err error) { t.Errorf("fatal: %v", err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	data, err := fsm.EncodeBatch(fsm.Batch{
		Format: fsm.NewestFormat, Origin: "a-00000001", Epoch: 1, Number: 1,
		Commands: commands,
	})
	if err != nil {
		t.Fatal(err)
	}
	f.ApplyBatch([]*raft.Log{{Index: index, Term: 1, Type: raft.LogCommand, Data: data}})
	saved, _, err := f.Save()
	if err != nil {
		t.Fatal(err)
	}
	defer saved.Close()
	snapshot, err := io.ReadAll(saved)
	if err != nil {
		t.Fatal(err)
	}
	return snapshot
}

func create(names ...string) (commands []registry.Command) {
	for _, name := range names {
		topic, channel, ok := strings.Cut(name, "/")
		if ok {
			commands = append(commands, registry.CreateChannel{Topic: topic, Channel: channel})
		} else {
			commands = append(commands, registry.CreateTopic{Topic: topic})
		}
	}
	return commands
}

func saveFile(t *testing.T, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSnapshotSave(t *testing.T) {
	t.Parallel()
	content := snapshotOf(t, "one", create("t/c")...)
	p := newFakePeer(t, map[string]any{"GET /v1/snapshot": content, "POST /v1/snapshot/saved": struct{}{}})
	dir := t.TempDir()
	path := filepath.Join(dir, "backup")
	code, _, stderr := call(t, nil, "snapshot", "save", path, "-a", testutil.FreeAddress(t), "-a", p.address)
	if code != 0 || !strings.Contains(stderr, "Saved index 1 of cluster one") {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	got, err := os.ReadFile(path)
	if err != nil || !bytes.Equal(got, content) {
		t.Errorf("%d bytes, want %d: %v", len(got), len(content), err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v %v", info.Mode(), err)
	}
	if code, _, stderr := call(t, nil, "snapshot", "save", path, "-a", p.address); code != exitUsage ||
		!strings.Contains(stderr, "--yes") {
		t.Errorf("over a file: exit code %d: %s", code, stderr)
	}
	if code, out, _ := call(t, nil, "snapshot", "save", "-", "-a", p.address); code != 0 || out != string(content) {
		t.Errorf("to stdout: exit code %d, %d bytes", code, len(out))
	}
	// What arrives in part leaves the old file, and nothing beside it.
	cut := newFakePeer(t, map[string]any{"GET /v1/snapshot": content[:len(content)/2]})
	if code, _, _ := call(t, nil, "snapshot", "save", path, "-y", "-a", cut.address); code != exitFailed {
		t.Errorf("cut: exit code %d", code)
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, content) {
		t.Errorf("the old file is gone: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
		t.Errorf("left behind: %v %v", left, err)
	}
	// Peers hear of a file that is complete, and of nothing else.
	if told := append(p.changes(), cut.changes()...); !slices.Equal(told, []string{"POST /v1/snapshot/saved"}) {
		t.Errorf("told %v", told)
	}
	old := newFakePeer(t, map[string]any{"GET /v1/snapshot": content})
	if code, _, stderr := call(t, nil, "snapshot", "save", path, "-y", "-a", old.address); code != 0 ||
		!strings.Contains(stderr, "does not count this backup") {
		t.Errorf("a peer that does not know the route: exit code %d: %s", code, stderr)
	}
}

func TestSnapshotInspect(t *testing.T) {
	t.Parallel()
	old := saveFile(t, snapshotOf(t, "one", create("t/c", "gone")...))
	path := saveFile(t, snapshotOf(t, "one", create("t/c", "t/d", "new")...))
	code, out, stderr := call(t, nil, "snapshot", "inspect", path, "--diff", old)
	if code != 0 || !strings.HasPrefix(out, "Snapshot is valid.\n") ||
		!strings.HasSuffix(out, "+ new\n+ t / d\n- gone\n") {
		t.Errorf("exit code %d\n%s%s", code, out, stderr)
	}
	if code, out, _ := call(t, nil, "snapshot", "inspect", path, "-o", "json"); code != 0 ||
		!strings.Contains(out, `"channels":2`) || strings.Contains(out, "created") {
		t.Errorf("exit code %d\n%s", code, out)
	}
	code, out, _ = call(t, nil, "snapshot", "inspect", path, "--diff", old, "-o", "json")
	if code != 0 || !strings.Contains(out, `"created":[{"topic":"new"},{"topic":"t","channel":"d"}]`) ||
		!strings.Contains(out, `"deleted":[{"topic":"gone"}]`) {
		t.Errorf("exit code %d\n%s", code, out)
	}
	code, out, _ = call(t, nil, "snapshot", "inspect", path, "--diff", path, "-o", "json")
	if code != 0 || !strings.Contains(out, `"created":[]`) || !strings.Contains(out, `"deleted":[]`) {
		t.Errorf("exit code %d\n%s", code, out)
	}
}

func TestDamagedBackupChangesNothing(t *testing.T) {
	t.Parallel()
	good := snapshotOf(t, "one", create("t/c")...)
	flipped := func(at int) []byte {
		b := slices.Clone(good)
		b[at] ^= 1
		return b
	}
	newer := slices.Clone(good)
	newer[11] = 9
	for name, content := range map[string][]byte{
		"B1 empty": {}, "B1 cut in the header": good[:20], "B1 cut in the state": good[:len(good)/2],
		"B1 cut in the checksum": good[:len(good)-1],
		"B1 a byte more":         append(slices.Clone(good), 0), "B1 bit in the header": flipped(30),
		"B1 bit in the state":    flipped(len(good) / 2),
		"B1 bit in the checksum": flipped(len(good) - 1), "B1 newer format": newer,
		"B2 a zip file": []byte("PK\x03\x04" + strings.Repeat("x", 1000)),
	} {
		t.Run(name, func(t *testing.T) {
			p := newFakePeer(t, map[string]any{"GET /v1/snapshot": good})
			path := saveFile(t, content)
			want := "bad snapshot"
			if name == "B1 newer format" {
				want = fmt.Sprintf("the cluster uses format 9, and this release knows formats up to %d: "+
					"install lookupd", fsm.NewestFormat)
			}
			for _, args := range [][]string{
				{"snapshot", "inspect", path},
				{"snapshot", "restore", path, "-y", "--replace", "-a", p.address},
			} {
				if code, out, stderr := call(t, nil, args...); code != exitFailed || !strings.Contains(stderr, want) {
					t.Errorf("%v: exit code %d\n%s%s", args[:2], code, out, stderr)
				}
			}
			if len(p.asked) > 0 {
				t.Errorf("the cluster was asked %v", p.asked)
			}
		})
	}
}

// newImportPeer returns a peer that has the state of a snapshot, and accepts every change of a restore.
func newImportPeer(t *testing.T, snapshot []byte) *fakePeer {
	t.Helper()
	p := newFakePeer(t, map[string]any{
		"GET /v1/snapshot": snapshot, "POST /v1/import": struct{}{}, "POST /v1/snapshot/restored": struct{}{},
	})
	p.responses["POST /v1/prune"] = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		p.mu.Lock()
		defer p.mu.Unlock()
		var selection api.Selection
		if err := json.Unmarshal([]byte(p.bodies[len(p.bodies)-1]), &selection); err != nil {
			t.Error(err)
		}
		w.Header().Set("X-Lookupd-Index", "17")
		_ = json.NewEncoder(w).Encode(api.Outcome{Changed: selection.Names})
	})
	return p
}

func TestSnapshotRestore(t *testing.T) {
	t.Parallel()
	path := saveFile(t, snapshotOf(t, "one", create("a/x", "a/y", "b", "b/e#ephemeral", "temp#ephemeral", "c/z")...))
	present := snapshotOf(t, "two", create("a/x", "a/other", "more/c", "live#ephemeral")...)
	lack := "+ a / y\n+ b\n+ c\n+ c / z\n"
	for _, test := range []struct {
		name, args, out string
		body            string
	}{
		{"B3 another cluster's, first a look", "--dry-run", lack, ""},
		{"a look at all", "--dry-run --replace", lack + "- a / other\n- more\n", ""},
		{
			"B4 into a running cluster", "-y", "Restored: 4 changes made.\n",
			`{"create":[{"topic":"a","channels":["y"]},{"topic":"b","channels":null},` +
				`{"topic":"c","channels":["z"]}],"delete":null}`,
		},
		{
			"in its place", "-y --replace", "Restored: 6 changes made.\n",
			`{"names":[{"topic":"a","channel":"other"},{"topic":"more","channel":"c"},{"topic":"more"}],` +
				`"listed_at":1}` +
				`{"create":[{"topic":"a","channels":["y"]},{"topic":"b","channels":null},` +
				`{"topic":"c","channels":["z"]}],"delete":null}`,
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			p := newImportPeer(t, present)
			code, out, stderr := call(t, nil,
				append([]string{"snapshot", "restore", path, "-a", p.address}, strings.Fields(test.args)...)...)
			if code != 0 || out != test.out ||
				!strings.Contains(stderr, "the snapshot is from cluster one, this cluster is two") {
				t.Errorf("exit code %d, want %q\n%s%s", code, test.out, out, stderr)
			}
			if got := strings.Join(p.bodies, ""); got != test.body {
				t.Errorf("sent %s, want %s", got, test.body)
			}
		})
	}
}

func TestRestoreRelistsATopicThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	path := saveFile(t, snapshotOf(t, "one", create("kept", "recreated", "relisted", "partial/c")...))
	commands := append([]registry.Command{registry.RaiseFormat{Format: fsm.NewestFormat}}, create("kept")...)
	for _, topic := range []string{"recreated", "relisted", "partial", "unsaved"} {
		commands = append(commands, registry.DeleteTopic{Topic: topic}, registry.CreateTopic{Topic: topic})
	}
	commands = append(commands, registry.RelistTopic{Topic: "relisted"})
	const partial = `{"create":[{"topic":"partial","channels":["c"]}],"delete":null}`
	for cluster, want := range map[string]string{
		"one": partial, // The deletions have the log index of the backup, so they are not later.
		"two": partial + `{"create":[{"topic":"recreated","channels":null}],"delete":null}`,
	} {
		p := newImportPeer(t, snapshotOf(t, cluster, commands...))
		code, out, stderr := call(t, nil, "snapshot", "restore", path, "-y", "-a", p.address)
		if got := strings.Join(p.bodies, ""); code != exitOK || got != want {
			t.Errorf("cluster %s: exit code %d, sent %s, want %s\n%s%s", cluster, code, got, want, out, stderr)
		}
	}
}

// TestRestoreNamesDrainedNSQDs: they are offered to publishers again.
func TestRestoreNamesDrainedNSQDs(t *testing.T) {
	t.Parallel()
	drained := []registry.Command{
		registry.SetDrain{Producer: "n1:4150", On: true},
		registry.SetDrain{Producer: "n2:4150", On: true},
	}
	path := saveFile(t, snapshotOf(t, "one", append(create("t"), drained...)...))
	p := newFakePeer(t, map[string]any{
		"GET /v1/snapshot": snapshotOf(t, "two", drained[:1]...),
		"POST /v1/import":  struct{}{},
	})
	code, out, stderr := call(t, nil, "snapshot", "restore", path, "-y", "-a", p.address)
	if code != 0 || !strings.Contains(stderr, "Not restored: n2:4150 was drained.") ||
		strings.Contains(stderr, "n1:4150") {
		t.Errorf("exit code %d\n%s%s", code, out, stderr)
	}
}

// What a connected nsqd offers is deleted only if that is asked for.
func TestRestoreSparesWhatIsOffered(t *testing.T) {
	t.Parallel()
	session := registry.SessionID{Node: "a-00000001", Epoch: 1, Seq: 1}
	nsqd := registry.ProducerInfo{BroadcastAddress: "n1", TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0"}
	register := func(topic, channel string) registry.Command {
		return registry.Register{Session: session, Producer: nsqd.ID(), Topic: topic, Channel: channel}
	}
	present := snapshotOf(t, "one", append(create("live/junk", "junk", "t/junk"),
		registry.OpenSession{Session: session, Producer: nsqd}, register("live", ""), register("t", "live"))...)
	path := saveFile(t, snapshotOf(t, "one", create("t")...))
	for args, want := range map[string]struct{ stderr, body string }{
		"": {
			"Kept: 2 names not in the file, because connected nsqds offer them. --force deletes them too.",
			`{"names":[{"topic":"junk"},{"topic":"live","channel":"junk"},{"topic":"t","channel":"junk"}],` +
				`"listed_at":1}`,
		},
		" --force": {"", `{"create":null,"delete":[{"topic":"junk","channels":null},{"topic":"live","channels":null},` +
			`{"topic":"t","channels":["junk","live"]}]}`},
	} {
		p := newImportPeer(t, present)
		code, out, stderr := call(t, nil,
			append(strings.Fields("snapshot restore -y --replace -a "+p.address+args), path)...)
		if code != 0 || !strings.Contains(stderr, want.stderr) ||
			strings.Contains(stderr, "Kept") != (want.stderr != "") || strings.Join(p.bodies, "") != want.body {
			t.Errorf("%q: exit code %d\n%s%s\nsent %s", args, code, out, stderr, p.bodies)
		}
	}
	if code, _, stderr := call(t, nil, "snapshot", "restore", path, "--force"); code != exitUsage {
		t.Errorf("--force alone: exit code %d %s", code, stderr)
	}
}

// imports returns the bodies of the imports that a peer has received.
func imports(p *fakePeer) (bodies []string) {
	for i, request := range p.changes() {
		if request == "POST /v1/import" {
			bodies = append(bodies, p.bodies[i])
		}
	}
	return bodies
}

func TestRestoreSplitsChangesIntoBatches(t *testing.T) {
	t.Parallel()
	var wanted []string
	for i := range 3000 {
		wanted = append(wanted, fmt.Sprintf("topic-%04d/channel-%s", i, strings.Repeat("x", 40)))
	}
	path := saveFile(t, snapshotOf(t, "one", create(wanted...)...))
	p := newImportPeer(t, snapshotOf(t, "one"))
	if code, out, stderr := call(t, nil, "snapshot", "restore", path, "-y", "-a", p.address); code != 0 ||
		out != "Restored: 6000 changes made.\n" {
		t.Fatalf("exit code %d\n%s%s", code, out, stderr)
	}
	sent := 0
	for _, body := range imports(p) {
		n := commandsOf(t, body)
		sent += n
		if len(body) > 64<<10 || n > api.MaxImportChanges {
			t.Errorf("a request of %d bytes, %d commands", len(body), n)
		}
	}
	if sent < 6000 || len(imports(p)) > 6000/api.MaxImportChanges+1 {
		t.Errorf("%d commands in %d requests", sent, len(imports(p)))
	}
}

// A channel whose topic is there costs its topic's command too.
func TestRestoreCountsAsThePeerDoes(t *testing.T) {
	t.Parallel()
	var wanted, present []string
	for i := range 400 {
		present = append(present, fmt.Sprintf("t%03d", i), fmt.Sprintf("t%03d/gone", i), fmt.Sprintf("u%03d", i))
		wanted = append(wanted, fmt.Sprintf("t%03d/c", i))
	}
	path := saveFile(t, snapshotOf(t, "one", create(wanted...)...))
	p := newImportPeer(t, snapshotOf(t, "one", create(present...)...))
	code, out, stderr := call(t, nil, "snapshot", "restore", path, "-y", "--replace", "--force", "-a", p.address)
	if code != 0 || out != "Restored: 1200 changes made.\n" {
		t.Fatalf("exit code %d\n%s%s", code, out, stderr)
	}
	sent := 0
	for _, body := range imports(p) {
		n := commandsOf(t, body)
		if sent += n; n > api.MaxImportChanges {
			t.Errorf("a request of %d commands", n)
		}
	}
	if sent != 1600 {
		t.Errorf("%d commands", sent)
	}
}

// commandsOf counts what a peer makes of the body of POST /v1/import.
func commandsOf(t *testing.T, text string) (n int) {
	t.Helper()
	var body map[string][]struct{ Channels []string }
	if err := json.Unmarshal([]byte(text), &body); err != nil {
		t.Fatal(err)
	}
	for _, topic := range body["create"] {
		n += 1 + len(topic.Channels)
	}
	for _, topic := range body["delete"] {
		n += max(1, len(topic.Channels))
	}
	return n
}

// TestInterruptedRestoreResumes: what is made is told, and the next run makes the rest.
func TestInterruptedRestoreResumes(t *testing.T) {
	t.Parallel()
	t.Run("B6 the cluster goes away", func(t *testing.T) {
		path := saveFile(t, snapshotOf(t, "one", create("a", "b/c")...))
		p := newFakePeer(t, map[string]any{"GET /v1/snapshot": snapshotOf(t, "one"), "POST /v1/import": 503})
		code, _, stderr := call(t, nil, "snapshot", "restore", path, "-y", "-a", p.address)
		if code != exitFailed ||
			!strings.Contains(stderr, "applied 0 of 3 changes; run the command again to apply the rest") {
			t.Errorf("exit code %d %s", code, stderr)
		}
		p.responses["GET /v1/snapshot"] = snapshotOf(t, "one", create("a")...) // as far as it came
		p.responses["POST /v1/import"] = struct{}{}
		if code, out, _ := call(t, nil, "snapshot", "restore", path, "-y", "-a", p.address); code != 0 ||
			out != "Restored: 2 changes made.\n" {
			t.Errorf("again: exit code %d %s", code, out)
		}
	})
}

func TestSnapshotSaveVerifiesUnknownFormat(t *testing.T) {
	t.Parallel()
	body := []byte("lookupd\n\x00\x00\x00\x63\x059.0.0" + strings.Repeat("another layout", 1000))
	sum := sha256.Sum256(body)
	whole := slices.Concat(body, sum[:])
	for name, content := range map[string][]byte{
		"whole": whole, "truncated": whole[:len(whole)-1], "header only": whole[:18],
		"changed": bytes.Replace(whole, []byte("layout"), []byte("Layout"), 1),
	} {
		p := newFakePeer(t, map[string]any{"GET /v1/snapshot": content})
		path := filepath.Join(t.TempDir(), "backup")
		code, _, stderr := call(t, nil, "snapshot", "save", path, "-a", p.address)
		saved, err := os.ReadFile(path)
		ok := code == exitFailed && os.IsNotExist(err) && strings.Contains(stderr, "bad snapshot")
		if name == "whole" {
			ok = code == exitOK && bytes.Equal(saved, whole) && strings.Contains(stderr, "lookupctl 9.0.0 or newer")
		}
		if !ok {
			t.Errorf("%s: exit code %d, %d bytes saved: %s", name, code, len(saved), stderr)
		}
	}
}

func TestBackupKeepsAddresses(t *testing.T) {
	t.Parallel()
	content := snapshotOf(t, "one", registry.RaiseFormat{Format: fsm.NewestFormat, Release: "0.1.0"},
		registry.SetAddress{NSQD: "n1:4150", Network: "outside", Host: "n1.example"})
	p := newFakePeer(t, map[string]any{"GET /v1/snapshot": snapshotOf(t, "one")})
	_, out, stderr := call(t, nil, "snapshot", "restore", "--dry-run", saveFile(t, content), "-a", p.address)
	if out != "+ address of n1:4150 in outside\n" {
		t.Error(out, stderr)
	}
}

func TestInspectNamesUnusableTemporaryDirectory(t *testing.T) {
	file := saveFile(t, nil)
	t.Setenv("TMPDIR", file)
	_, _, stderr := call(t, nil, "snapshot", "inspect", file)
	if !strings.Contains(stderr, "in "+file+": not a directory; set TMPDIR") {
		t.Error(stderr)
	}
}
