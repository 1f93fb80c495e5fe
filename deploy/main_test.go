package deploy_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

// These are the programs that the tests run with goRun.
const (
	actionlint = "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12"
	compose    = "github.com/compose-spec/compose-go/v2/cmd@v2.9.1"
	helm       = "helm.sh/helm/v4/cmd/helm@v4.0.0" // Later ones take twice as long to compile.
	kustomize  = "sigs.k8s.io/kustomize/kustomize/v5@v5.7.1"
)

var compileOnly = flag.Bool("compile-only", false, "compile Helm and the other programs, and run no test")

// bin holds lookupd and lookupctl, built before any test runs.
var bin string

func TestMain(m *testing.M) {
	flag.Parse()
	if *compileOnly {
		os.Exit(compilePrograms())
	}
	os.Exit(func() int {
		dir, err := os.MkdirTemp("", "lookupd-deploy-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		bin = dir
		build := exec.Command("go", "build", "-o", dir+string(filepath.Separator), "./cmd/lookupd", "./cmd/lookupctl")
		build.Dir = ".."
		if out, err := build.CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "%v\n%s", err, out)
			return 1
		}
		return m.Run()
	}())
}

func compilePrograms() (exitCode int) {
	for _, program := range []string{actionlint, compose, helm, kustomize} {
		if out, err := exec.Command("go", goRunArgs("-exec", "true", program)...).CombinedOutput(); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n%s", program, err, out)
			return 1
		}
	}
	return 0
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

// goRunArgs returns the arguments of the go command that run a program of another module. These programs are large
// and run only briefly, so they are compiled without optimization. The standard library comes from Go's cache.
func goRunArgs(args ...string) []string {
	all := []string{"run"}
	for _, host := range []string{"github.com", "helm.sh", "k8s.io", "sigs.k8s.io"} {
		all = append(all, "-gcflags="+host+"/...=-N -l -dwarf=false")
	}
	return append(all, args...)
}

// goRun runs a command of another module, whose dependencies stay out of this one's. The
// first run compiles it, which takes minutes for Helm.
func goRun(t *testing.T, dir, command string, args ...string) string {
	t.Helper()
	cmd := exec.Command("go", append(goRunArgs(command), args...)...)
	var complaints strings.Builder
	cmd.Dir, cmd.Stderr = dir, &complaints
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s%s", command, args, err, out, complaints.String())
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
