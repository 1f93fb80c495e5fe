package deploy_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
)

// A program is a command of another module, whose dependencies stay out of this one's. The first call installs it
// into bin/tools, which takes minutes for Helm if Go's cache is empty.
type program func() (path string, err error)

var (
	actionlint = newProgram("actionlint", "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12")
	compose    = newProgram("cmd", "github.com/compose-spec/compose-go/v2/cmd@v2.18.0")
	helm       = newProgram("helm", "helm.sh/helm/v4/cmd/helm@v4.3.3")
	kustomize  = newProgram("kustomize", "sigs.k8s.io/kustomize/kustomize/v5@v5.8.3")
)

// bin holds lookupd and lookupctl, built before any test runs.
var bin string

func TestMain(m *testing.M) {
	lab.ResetEnvironment()
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "lookupd-deploy-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		bin = dir
		for _, name := range []string{"lookupd", "lookupctl"} {
			if _, err := lab.Build(context.Background(), dir, lab.Command(name)); err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return m.Run()
	}())
}

// patience bounds every wait; it is long because machines may be slow.
const patience = 5 * time.Minute

// run returns what a program prints, on both streams, and whether it succeeded.
func run(t *testing.T, dir, name string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// newProgram returns the program of a versioned package. The go command calls its executable name.
func newProgram(name, pkg string) program {
	return sync.OnceValues(func() (string, error) {
		dir, err := filepath.Abs("../bin/tools")
		if err != nil {
			return "", err
		}
		// These programs are large and run only briefly, so they are compiled without optimization. The standard
		// library comes from Go's cache.
		args := []string{"install"}
		for _, host := range []string{
			"github.com", "go.yaml.in", "golang.org", "google.golang.org", "helm.sh", "k8s.io", "sigs.k8s.io",
		} {
			args = append(args, "-gcflags="+host+"/...=-N -l -dwarf=false")
		}
		cmd := exec.Command("go", append(args, pkg)...)
		cmd.Env = append(os.Environ(), "GOBIN="+dir)
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("install %s: %w\n%s", pkg, err, out)
		}
		return filepath.Join(dir, name), nil
	})
}

func (p program) path(t *testing.T) string {
	t.Helper()
	path, err := p()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// output runs the program, which must succeed, and returns its standard output.
func (p program) output(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command(p.path(t), args...)
	var complaints strings.Builder
	cmd.Dir, cmd.Stderr = dir, &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s%s", cmd.Args, err, out, complaints.String())
	}
	return string(out)
}

// tool returns the path of a program that not every machine has.
func tool(t *testing.T, name string) string {
	t.Helper()
	path, err := exec.LookPath(name)
	if errors.Is(err, exec.ErrNotFound) {
		testutil.SkipMissing(t, name)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func read(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(text), 0o644))
}

// glob returns the paths that match a pattern. There must be at least one.
func glob(t *testing.T, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	if len(paths) == 0 {
		t.Fatalf("nothing matches %s: %v", pattern, err)
	}
	return paths
}

func mustRun(t *testing.T, command ...string) {
	t.Helper()
	if out, err := run(t, "", command[0], command[1:]...); err != nil {
		t.Fatalf("%q: %v\n%s", command, err, out)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
