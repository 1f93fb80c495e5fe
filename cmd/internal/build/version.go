// Package build says what this build is.
package build

import (
	"cmp"
	"regexp"
	"runtime/debug"
)

// release is the version that the checkout will be released as. After you change it, run 'go test -update' in this
// directory to copy it into the chart, the manifests and the documentation.
const release = "0.7.0"

// Version replaces what Name returns, if the linker sets it:
//
//	go build -ldflags "-X github.com/lookupd/lookupd/cmd/internal/build.Version=0.7.0-custom" ./cmd/lookupd
var Version string

// Name is the version of lookupd and lookupctl, in semver. It ends in the commit:
// 0.7.0+1a2b3c4, or 0.7.0+1a2b3c4.dirty with changes that are not committed. Go does not know
// the commit in tests, in git worktrees and without git, nor that of a module with a tag.
func Name() string {
	return cmp.Or(Version, name(settings()))
}

// Revision is the commit that this program was built from, "" if Go does not know it.
func Revision() string { return settings()["vcs.revision"] }

// commitOfModule is that of a version without a tag, as 'go install' makes it up.
var commitOfModule = regexp.MustCompile(`^v.*[.-]\d{14}-([0-9a-f]{12})$`)

func settings() map[string]string {
	all := map[string]string{}
	if info, ok := debug.ReadBuildInfo(); ok {
		if commit := commitOfModule.FindStringSubmatch(info.Main.Version); commit != nil {
			all["vcs.revision"] = commit[1]
		}
		for _, s := range info.Settings {
			all[s.Key] = s.Value
		}
	}
	return all
}

func name(settings map[string]string) string {
	commit := settings["vcs.revision"]
	if commit == "" {
		return release
	}
	version := release + "+" + commit[:min(len(commit), 7)]
	if settings["vcs.modified"] == "true" {
		version += ".dirty"
	}
	return version
}
