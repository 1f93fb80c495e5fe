package e2e_test

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// commandPaths returns the visible commands below a path that have no subcommands, as their help lists them.
func commandPaths(w *world, path string) (leaves []string) {
	help := w.mustShell("command lookupctl help " + path)
	groups := regexp.MustCompile(`Commands:\n((?:  .*\n)+)`).FindAllStringSubmatch(help, -1)
	if len(groups) == 0 {
		return []string{path}
	}
	for _, group := range groups {
		for line := range strings.Lines(group[1]) {
			leaves = append(leaves, commandPaths(w, strings.TrimSpace(path+" "+strings.Fields(line)[0]))...)
		}
	}
	return leaves
}

// A command that needs no arguments is covered without a change to this test.
func TestEveryCommandPrintsJSON(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3)
	_, oldTCP, oldHTTP := w.nsqlookupd("old")
	n := w.nsqd("nsqd", append(c.TCPAddresses(), oldTCP)...)
	n.publish(t, "orders", "x")
	eventually(t, func(ctx context.Context) error { return hasProducer(ctx, c.Peers[0], "orders", n) })
	ctl := "export LOOKUPD_ADDR=" + c.Peers[0].HTTPAddress() + "; command lookupctl "
	w.mustShell(ctl + "nsqd address n1:4150 outside h")
	// help and completion print text by nature. dev and watch run until they are interrupted.
	remaining := slices.DeleteFunc(commandPaths(w, ""),
		regexp.MustCompile(`^(help|completion|dev|watch)\b`).MatchString)
	run := func(lines ...string) {
		t.Helper()
		for _, line := range lines {
			remaining = slices.DeleteFunc(remaining, func(path string) bool {
				return strings.HasPrefix(line+" ", path+" ")
			})
			onFailure := "{ code=$?; cat stderr; exit $code; }"
			if line == "check" || line == "status" { // Their exit code is a finding.
				onFailure = "true"
			}
			if out := w.mustShell(ctl + line + " -o json 2>stderr || " + onFailure); !json.Valid([]byte(out)) {
				t.Errorf("%s printed %q", line, out)
			}
		}
	}
	w.mustShell("touch empty.toml")
	run("migrate plan --from "+oldHTTP, "migrate import", "migrate add -y", "migrate verify", "migrate cutover -y",
		"migrate rollback -y", "nsqd set-lookupds -y", "nsqd set-lookupds", "nsqd address",
		"nsqd address n2:1 outside h",
		"lookup orders", "why orders", "channels orders", "topic show orders", "nsqd show "+n.id(),
		"topic create t", "channel create t c --everywhere", "snapshot save backup", "snapshot inspect backup",
		"channel delete t c -y", "topic delete t --everywhere -y", "snapshot restore backup --dry-run",
		"snapshot restore backup -y", "topic tombstone orders "+n.id()+" -y", "nsqd drain "+n.id(),
		"nsqd undrain "+n.id(),
		"prune --never-used --dry-run", "prune --never-used -y", "topic ack --all -y", "events orders", "events",
		"peer show a", "peer remove c --dry-run", "leader transfer --dry-run", "status --local", "status", "logs -n 1",
		"config validate empty.toml", "man pages", "secrets init s", "secrets init s --if-absent", "secrets renew s")
	run(slices.DeleteFunc(slices.Clone(remaining), regexp.MustCompile(`^(raft|recover|reset)\b`).MatchString)...)
	if err := c.Peers[2].Stop(patience); err != nil {
		t.Fatal(err)
	}
	run("raft info c", "raft log c", "raft state c", "recover plan c", "recover apply c -y", "reset c -y")
	if len(remaining) > 0 {
		t.Errorf("not run: %q", remaining)
	}
}
