package e2e_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// onlineCommands run against a healthy cluster, and again without a quorum. Each group runs in order and uses names
// of its own.
var onlineCommands = [][]string{
	{"status", "status --local", "status --quiet", "peers", "peer show a", "leader show", "version"},
	{"check", "check --local", "check --local --quiet", "check --format nagios"},
	{
		"autopilot state", "autopilot config", "config show", "log-level", "log-level info", "logs -n 1", "debug",
		"token",
	},
	{"topics", "topics --state one", "channels orders", "lookup orders", "lookup missing", "topic show orders"},
	{"producers", "producer show $nsqd", "nsqd list", "topics --without $nsqd"},
	{"nsqd sessions", "nsqd show $nsqd", "clients"},
	{"topics --stale", "channels orders --stale", "lookup orders --stale", "producers --stale", "nsqd list --stale"},
	{"why", "why orders", "why orders archive --exit-code", "why missing"},
	{"topic create t", "channel create t c --everywhere", "channel delete t c", "topic delete t --everywhere"},
	{"nsqd address $nsqd outside h", "nsqd address", "nsqd address $nsqd outside --remove"},
	{
		"channel create idle audit", "snapshot save backup", "topic delete idle",
		"snapshot restore backup --dry-run",
		"snapshot restore backup", "channels idle",
	},
	{"events", "events --people", "events orders", "topic ack --all", "prune --never-used --older-than 1ms"},
	{"watch"},
	{
		"migrate plan --from $nsqlookupd", "migrate import", "migrate add", "migrate rollback",
		"migrate add", "migrate verify", "migrate cutover", "nsqd set-lookupds",
	},
	{"topic tombstone retired $nsqd", "topic delete retired --everywhere", "nsqd drain $nsqd", "nsqd undrain $nsqd"},
	{"leader transfer b"},
	{"peer remove $peer --dry-run", "peer remove $peer"},
}

// offlineCommands need no running peer. The directories a and c have the data of stopped ones.
var offlineCommands = []string{
	"help", "completion bash", "completion fish", "completion powershell", "completion zsh", "man pages",
	"secrets init secrets", "secrets renew secrets", "snapshot inspect backup",
	"raft info a", "raft log a", "raft state a", "recover plan a", "recover apply a", "reset c",
}

// TestReleasedLookupctl runs every command of the latest release's lookupctl against the peers of its own release and
// against today's. Scripts must get the same exit codes, and no JSON field may disappear or change its type.
func TestReleasedLookupctl(t *testing.T) {
	t.Parallel()
	lookupctl, lookupd := releaseOf(t, lab.LatestRelease, "lookupctl"), releaseOf(t, lab.LatestRelease, "lookupd")
	var own, today map[string]ctlResult
	var wg sync.WaitGroup
	wg.Go(func() {
		t.Run("own", func(t *testing.T) { own = runEveryCommand(t, lookupctl, lookupd) })
	})
	t.Run("today", func(t *testing.T) { today = runEveryCommand(t, lookupctl, binaries.lookupd) })
	wg.Wait()
	if t.Failed() {
		return
	}
	checkCoverage(t, own)
	for _, step := range slices.Sorted(maps.Keys(own)) {
		before, after := own[step], today[step]
		if after.code != before.code {
			t.Errorf("%s: exit code %d, want %d\nown server: %s\ntoday's: %s",
				step, after.code, before.code, before, after)
		} else if lost := before.fieldsMissingFrom(after); len(lost) > 0 {
			t.Errorf("%s: lost %q\nown server: %s\ntoday's: %s", step, lost, before, after)
		}
	}
}

// checkCoverage requires that every command in the release's recording has succeeded with its own server.
func checkCoverage(t *testing.T, results map[string]ctlResult) {
	t.Helper()
	var commands []string
	for line := range strings.Lines(recordedFile(t, lab.LatestRelease, "commands.txt")) {
		if command, ok := strings.CutPrefix(strings.TrimSpace(line), "lookupctl "); ok {
			commands = append(commands, command+" ")
		}
	}
	succeeded := slices.DeleteFunc(slices.Collect(maps.Values(results)), func(r ctlResult) bool { return r.code != 0 })
	for _, command := range commands {
		// dev starts the lookupd that was installed with it, so it never meets another release.
		if !strings.HasPrefix(command, "dev ") &&
			!slices.ContainsFunc(succeeded, func(r ctlResult) bool { return strings.HasPrefix(r.line+" ", command) }) {
			t.Errorf("no step has run 'lookupctl %s' successfully", strings.TrimSpace(command))
		}
	}
}

func recordedFile(t *testing.T, commit, name string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join("../released/testdata", commit, name))
	must(t, err)
	return string(content)
}

// runEveryCommand starts a cluster, and returns the result of each step.
func runEveryCommand(t *testing.T, lookupctl, lookupd string) map[string]ctlResult {
	w := newWorld(t)
	c := w.NewCluster(supervisor.ClusterConfig{
		Path: lookupd, Dir: w.dir, Ports: ports(t, 3),
		Args: []string{stableLeader, "-stop-timeout", patience.String()},
	})
	w.startCluster(c)
	a := c.Peer("a")
	_, nsqlookupdTCP, nsqlookupdHTTP := w.nsqlookupd("nsqlookupd")
	n := w.nsqd("nsqd", append(c.TCPAddresses(), nsqlookupdTCP)...)
	for _, topic := range []string{"orders", "retired"} {
		mustPost(t, n.url("/topic/create?topic="+topic))
		mustPost(t, n.url("/channel/create?channel=archive&topic="+topic))
		showEverywhere(t, c.Peers, topic, n.id())
	}
	must(t, os.WriteFile(filepath.Join(w.dir, "empty.toml"), nil, 0o600))
	awaitStatus := func(text string) {
		t.Helper()
		eventually(t, func(ctx context.Context) error { return says(ctx, a, "/v1/status", http.StatusOK, text) })
	}
	awaitStatus(`"state":"healthy"`)
	lead(t, a)

	r := &ctlRunner{
		t: t, program: lookupctl, dir: w.dir, peer: a, results: map[string]ctlResult{},
		variables: map[string]string{"nsqd": n.id(), "nsqlookupd": nsqlookupdHTTP, "peer": "c"},
	}
	for _, group := range onlineCommands {
		awaitStatus(`"state":"healthy"`)
		r.run("healthy", group, "-y", "-o=json", "--timeout=30s")
	}

	must(t, c.Peer("b").Kill())
	must(t, c.Peer("c").Kill())
	awaitStatus(`"state":"no_quorum"`)
	// A peer may say so before its reads have timed out. Only that fails /readyz.
	eventually(t, func(ctx context.Context) error {
		var s api.Status
		err := a.GetJSON(ctx, api.PathStatus, &s)
		serves := func(p api.PeerStatus) bool { return p.Serving != nil && *p.Serving }
		if err == nil && (s.Leader != "" || slices.ContainsFunc(s.Peers, serves)) {
			err = fmt.Errorf("a peer still counts as the leader or as serving: %s", mustJSON(s))
		}
		return err
	})
	eventually(t, func(ctx context.Context) error { return says(ctx, a, "/topics", http.StatusServiceUnavailable, "") })
	r.variables["peer"] = "b"
	var wg sync.WaitGroup
	var last []string
	for _, group := range onlineCommands { // Most commands now wait for a timeout, so the groups run concurrently.
		// A rollback needs no quorum. It disconnects the nsqd, which would change what the other commands report.
		if i := slices.Index(group, "migrate rollback"); i >= 0 {
			group, last = group[:i], group[i:]
		}
		wg.Go(func() { r.run("no quorum", group, "-y", "-o=json", "--timeout=5s") })
	}
	wg.Wait()
	r.run("no quorum", last, "-y", "-o=json", "--timeout=5s")

	stopPeer(t, a)
	r.run("stopped", offlineCommands, "-y", "-o=json")
	r.run("stopped", []string{"config validate empty.toml"}) // It would pass flags on to lookupd.
	return r.results
}

// ctlRunner runs a lookupctl against one peer and collects the results.
type ctlRunner struct {
	t            *testing.T
	program, dir string
	peer         *supervisor.Peer
	variables    map[string]string

	mu      sync.Mutex
	results map[string]ctlResult // The key is the phase and the command line.
}

func (r *ctlRunner) run(phase string, lines []string, flags ...string) {
	for _, line := range lines {
		var result ctlResult
		// A starved cluster may briefly lose its quorum. If it lasts, the comparison reports the exit code.
		_ = retryNoQuorum(within(r.t, patience), func() error {
			if result = r.exec(line, flags); phase == "healthy" && result.code == exitNoQuorum {
				return errNoQuorum
			}
			return nil
		})
		r.t.Logf("%s: %s: exit code %d", phase, line, result.code)
		r.mu.Lock()
		r.results[phase+": "+line] = result
		r.mu.Unlock()
	}
}

func (r *ctlRunner) exec(line string, flags []string) ctlResult {
	args := strings.Fields(os.Expand(line, func(name string) string { return r.variables[name] }))
	cmd := exec.CommandContext(within(r.t, 3*patience), r.program, append(args, flags...)...)
	var stdout syncBuffer
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = r.dir, &stdout, &stderr
	cmd.Env = append(os.Environ(), "LOOKUPD_ADDR="+r.peer.HTTPAddress())
	err := cmd.Start()
	if err == nil {
		if line == "watch" {
			r.createTopicsUntilSeen(&stdout)
			_ = cmd.Process.Signal(os.Interrupt) // It may have exited by itself.
		}
		err = cmd.Wait()
	}
	code := cmd.ProcessState.ExitCode()
	if code < 0 { // It did not start, or a signal ended it.
		r.t.Errorf("%s: %v\n%s", line, err, &stderr)
	}
	return ctlResult{line, code, stdout.String(), stderr.String()}
}

// createTopicsUntilSeen returns when watch has printed an event. Without a quorum there is none, so it gives up.
func (r *ctlRunner) createTopicsUntilSeen(stdout *syncBuffer) {
	ctx := within(r.t, 15*time.Second)
	for i := 0; ctx.Err() == nil && stdout.String() == ""; i++ {
		_, _, _ = try(ctx, http.MethodPost, r.peer.URL(fmt.Sprint("/topic/create?topic=watched", i)), "", "")
		time.Sleep(100 * time.Millisecond)
	}
}

// syncBuffer can be read while a process writes to it.
type syncBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

type ctlResult struct {
	line           string
	code           int
	stdout, stderr string
}

func (r ctlResult) String() string { return fmt.Sprintf("%.3000s%.1000s", r.stdout, r.stderr) }

func (r ctlResult) fieldsMissingFrom(other ctlResult) []string {
	others := other.fields()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.fields())), func(field string) bool { return others[field] })
}

// fields returns the path and type of each value in the JSON documents on stdout, such as ".peers[].name string".
func (r ctlResult) fields() map[string]bool {
	fields := map[string]bool{}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch v := value.(type) {
		case nil:
			return
		case map[string]any:
			for name, field := range v {
				walk(path+"."+name, field)
			}
		case []any:
			for _, element := range v {
				walk(path+"[]", element)
			}
		}
		fields[fmt.Sprintf("%s %T", path, value)] = true
	}
	for decoder := json.NewDecoder(strings.NewReader(r.stdout)); ; {
		var document any
		if decoder.Decode(&document) != nil {
			return fields
		}
		walk("", document)
	}
}
