package target

import (
	"context"
	"debug/buildinfo"
	"strings"

	"github.com/lookupd/lookupd/test/lab"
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

// Build builds lookupd, the other systems and the baseline of a commit, if one is given, into dir. A program that
// already has a path is taken as it is.
func Build(ctx context.Context, dir string, b Binaries, baselineCommit string, others Systems) (Binaries, error) {
	for _, p := range []struct {
		path    *string
		program lab.Program
		needed  bool
	}{
		{&b.Baseline, lab.Release(baselineCommit, "lookupd"), baselineCommit != ""},
		{&b.Lookupd, lab.Command("lookupd"), true},
		{&b.Lookupctl, lab.Command("lookupctl"), true},
		{&b.NSQLookupd, lab.NSQCommand("nsqlookupd"), others&NSQ != 0},
		{&b.NSQD, lab.NSQCommand("nsqd"), others&NSQ != 0},
		{&b.Etcd, lab.Program{Name: "etcd", Module: "test", Package: "go.etcd.io/etcd/server/v3"}, others&Etcd != 0},
	} {
		if *p.path != "" || !p.needed {
			continue
		}
		var err error
		if *p.path, err = lab.Build(ctx, dir, p.program); err != nil {
			return b, err
		}
	}
	return b, nil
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
