package lab

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/overlay"
)

// Program describes an executable that Build makes.
type Program struct {
	Name    string // Name is the path of the executable below the output directory. Each variant needs its own.
	Module  string // Module is the directory of the module in the repository. It is empty for the main module.
	Package string
	Commit  string   // If Commit is empty, the sources are those of the working tree.
	Flags   []string // Flags are passed to "go build".
	Edits   []overlay.Edit
}

// Command returns lookupd or lookupctl.
func Command(name string) Program { return Program{Name: name, Package: "./cmd/" + name} }

// NSQCommand returns one of NSQ's programs, such as nsqd.
func NSQCommand(name string) Program {
	return Program{Name: name, Module: "test", Package: "github.com/nsqio/nsq/apps/" + name}
}

// LatestRelease is the commit of the latest release. A test keeps it equal to RELEASE in the Makefile.
const LatestRelease = "492a8ed"

// Release returns lookupd or lookupctl as it was at a commit.
func Release(commit, name string) Program {
	p := Command(name)
	p.Name, p.Commit, p.Flags = filepath.Join(commit, name), commit, []string{"-buildvcs=false"}
	return p
}

// builtEnv lists the executables that the parent of a process in its own network has built.
const builtEnv = "LOOKUPD_LAB_BUILT"

var (
	builds sync.Map // builds maps the path of an executable to a function that builds it once.
	built  sync.Map // built has the paths of the executables that are complete.
)

// Build builds a program into dir, once per process, and returns its path. If dir is empty, it uses a directory that
// belongs to the calling program and the checkout, and that stays, so that the next run links only what has changed.
func Build(ctx context.Context, dir string, p Program) (string, error) {
	root, err := Root()
	if err != nil {
		return "", err
	}
	if dir == "" {
		cache, err := os.UserCacheDir()
		if err != nil {
			return "", err
		}
		checkout := sha256.Sum256([]byte(root))
		dir = filepath.Join(cache, "lookupd-lab", fmt.Sprintf("%x-%s", checkout[:4], filepath.Base(os.Args[0])))
	}
	path := filepath.Join(dir, p.Name)
	if slices.Contains(filepath.SplitList(os.Getenv(builtEnv)), path) {
		return path, nil
	}
	build, _ := builds.LoadOrStore(path, sync.OnceValue(func() error { return p.build(ctx, root, path) }))
	if err := build.(func() error)(); err != nil {
		return "", fmt.Errorf("build %s: %w", p.Name, err)
	}
	built.Store(path, true)
	return path, nil
}

// MustBuild builds a program for a test, and skips the test if the history lacks the program's commit. Go cannot
// download modules inside InOwnNetwork, so call it before that.
func MustBuild(t testing.TB, p Program) string {
	t.Helper()
	path, err := Build(context.Background(), "", p) // Other tests may wait for the same build.
	if errors.Is(err, overlay.ErrNoCommit) {
		testutil.SkipMissing(t, err.Error())
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func (p Program) build(ctx context.Context, root, path string) error {
	if p.Commit != "" {
		source, err := os.MkdirTemp("", "lookupd-source-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(source)
		if err := overlay.Checkout(ctx, root, p.Commit, source); err != nil {
			return err
		}
		root = source
	}
	args := slices.Concat([]string{"-trimpath", "-o", path}, p.Flags, []string{p.Package})
	return overlay.Go(ctx, root, p.Module, p.Edits, "build", args...)
}

// Root returns the top directory of the repository that contains the working directory.
func Root() (string, error) { return testutil.Root() }
