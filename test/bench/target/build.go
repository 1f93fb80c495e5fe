package target

import (
	"context"
	"debug/buildinfo"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/lookupd/lookupd/test/overlay"
)

// Binaries are the programs that are measured. Baseline is a second lookupd, or "".
type Binaries struct{ Lookupd, Lookupctl, Baseline, NSQLookupd, NSQD, Etcd string }

// Systems is a set of the systems that lookupd is compared with.
type Systems int

// The members of Systems.
const (
	NSQ Systems = 1 << iota
	Etcd
)

// Build builds lookupd and the other systems from the repository at root into dir. A program that
// already has a path is taken as it is.
func Build(ctx context.Context, root, dir string, b Binaries, others Systems) (Binaries, error) {
	module := filepath.Join(root, "test")
	for _, p := range []struct {
		path            *string
		name, from, pkg string
		system          Systems
	}{
		{&b.Lookupd, "lookupd", root, "./cmd/lookupd", 0},
		{&b.Lookupctl, "lookupctl", root, "./cmd/lookupctl", 0},
		{&b.NSQLookupd, "nsqlookupd", module, "github.com/nsqio/nsq/apps/nsqlookupd", NSQ},
		{&b.NSQD, "nsqd", module, "github.com/nsqio/nsq/apps/nsqd", NSQ},
		{&b.Etcd, "etcd", module, "go.etcd.io/etcd/server/v3", Etcd},
	} {
		if *p.path != "" || p.system&^others != 0 {
			continue
		}
		*p.path = filepath.Join(dir, p.name)
		cmd := exec.CommandContext(ctx, "go", "build", "-o", *p.path, p.pkg)
		cmd.Dir = p.from
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			return b, fmt.Errorf("build %s: %w\n%s", p.name, err, out)
		}
	}
	return b, nil
}

// BuildCommit builds the lookupd of an earlier commit below dir and returns its path.
func BuildCommit(ctx context.Context, root, dir, commit string) (string, error) {
	source, path := filepath.Join(dir, "baseline-source"), filepath.Join(dir, "baseline")
	if err := overlay.Checkout(ctx, root, commit, source); err != nil {
		return "", err
	}
	return path, overlay.Go(ctx, source, ".", nil, "build", "-buildvcs=false", "-o", path, "./cmd/lookupd")
}

// ModuleVersion returns the version of a module that a binary was built with.
func ModuleVersion(binary, module string) string {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return "unknown"
	}
	for _, d := range append(info.Deps, &info.Main) {
		if d.Path == module {
			return d.Version
		}
	}
	return "unknown"
}

// GoVersion returns the Go version that a binary was built with.
func GoVersion(binary string) string {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return "unknown"
	}
	return strings.TrimPrefix(info.GoVersion, "go")
}
