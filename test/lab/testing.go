package lab

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// ResetEnvironment sets the usual umask, and removes the variables that configure lookupd and lookupctl. The programs
// that tests start would otherwise inherit those of the user. Call it in TestMain.
func ResetEnvironment() {
	if Inside() != "" {
		return // The parent has reset the environment, and has set the variables that remain.
	}
	syscall.Umask(0o022)
	for _, entry := range os.Environ() {
		name, _, _ := strings.Cut(entry, "=")
		if strings.HasPrefix(name, "LOOKUPD_") && name != testutil.FaultsEnv {
			_ = os.Unsetenv(name) // This cannot fail on Unix.
		}
	}
}

// NewGroup returns a group of processes that ends with the test, and a directory for their data and logs. The test
// fails if a log there shows a crash or a data race. The logs of a failed test are printed.
func NewGroup(t testing.TB) (_ *supervisor.Group, dir string) {
	t.Helper()
	g, dir := supervisor.NewGroup(), t.TempDir()
	t.Cleanup(func() {
		if err := g.KillAll(); err != nil {
			t.Error(err)
		}
		checkLogs(t, dir)
	})
	return g, dir
}

func checkLogs(t testing.TB, dir string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil {
		t.Error(err)
	}
	logs := map[string][]byte{}
	for _, path := range paths {
		name := filepath.Base(path)
		if logs[name], err = os.ReadFile(path); err != nil {
			t.Error(err)
		}
		if crash := FindCrash(logs[name]); crash != "" {
			t.Errorf("%s: %s", name, crash)
		}
	}
	if !t.Failed() {
		return
	}
	for name, log := range logs {
		const shown = 8000
		t.Logf("--- end of %s\n%s", name, log[max(0, len(log)-shown):])
	}
}

// FindCrash returns the beginning of a panic, a fatal error or a data race in the output of a Go program, or "".
func FindCrash(log []byte) string {
	for _, marker := range []string{"WARNING: DATA RACE", "\npanic: ", "fatal error: "} {
		if i := bytes.Index(log, []byte(marker)); i >= 0 {
			const shown = 3000
			return string(bytes.TrimSpace(log[i:min(len(log), i+shown)]))
		}
	}
	return ""
}

// ownNetworkTimeout limits a test in a network of its own.
const ownNetworkTimeout = 30 * time.Minute

// InOwnNetwork runs body in a second process of the test program, which has a network and mounts of its own and the
// additional environment variables. It must be called from a top-level test, once.
func InOwnNetwork(t *testing.T, body func(*testing.T, *Network), env ...string) {
	t.Helper()
	wait := StartInOwnNetwork(t, body, env...)
	wait()
}

// StartInOwnNetwork is InOwnNetwork for a test that continues while the process runs. The test must call wait.
func StartInOwnNetwork(t *testing.T, body func(*testing.T, *Network), env ...string) (wait func()) {
	t.Helper()
	if Inside() == t.Name() {
		n, err := New()
		if err != nil {
			t.Fatal(err)
		}
		body(t, n)
		return func() {}
	}
	if err := Missing(); err != nil {
		testutil.SkipMissing(t, err.Error())
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"-test.run", "^" + t.Name() + "$", "-test.v", "-test.timeout", ownNetworkTimeout.String()}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	var programs []string
	for path := range built.Range {
		programs = append(programs, path.(string))
	}
	env = append(env, Env(t.Name()), builtEnv+"="+strings.Join(programs, string(os.PathListSeparator)))
	g, dir := NewGroup(t)
	p := g.NewProcess(supervisor.Spec{
		Name: "own-network", Wrap: Wrap(), Path: self, Args: args, Env: env, Log: filepath.Join(dir, "output"),
	})
	if err := p.Start(); err != nil {
		t.Fatal(err)
	}
	return func() { waitForOwnNetwork(t, p) }
}

// waitForOwnNetwork waits for the process of StartInOwnNetwork, and gives its output and its result to the test.
func waitForOwnNetwork(t *testing.T, p *supervisor.Process) {
	t.Helper()
	select {
	case <-p.Exited():
	case <-time.After(ownNetworkTimeout + testutil.Timeout):
		t.Error("the process does not exit")
	}
	out, err := os.ReadFile(p.LogPath())
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("in a network of its own:\n%s", out)
	if p.ExitCode() != 0 || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
		t.Errorf("failed, exit code %d", p.ExitCode())
	}
}
