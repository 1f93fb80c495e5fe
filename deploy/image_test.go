package deploy_test

import (
	"go/version"
	"regexp"
	"strings"
	"testing"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"
)

// goVersionIn returns the Go version that the pattern's group matches in a file, such as go1.26.
func goVersionIn(t *testing.T, path, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(read(t, path))
	if match == nil || !version.IsValid("go"+match[1]) {
		t.Fatalf("%s has no Go version that matches %s", path, pattern)
	}
	return "go" + match[1]
}

// The golang images do not download a newer toolchain, so the build would fail.
func TestBaseImageIsNotOlderThanGoMod(t *testing.T) {
	base := goVersionIn(t, "../Dockerfile", `(?m)^FROM golang:([0-9.]+)`)
	required := goVersionIn(t, "../go.mod", `(?m)^go (\S+)`)
	// A tag without a patch number stands for the latest patch of that release.
	if base == version.Lang(base) {
		required = version.Lang(required)
	}
	if version.Compare(base, required) < 0 {
		t.Errorf("the Dockerfile builds with %s, but go.mod requires %s", base, required)
	}
}

// inBuildContext returns a function that reports whether 'docker build .' sends a file to the builder.
func inBuildContext(t *testing.T) func(path string) bool {
	t.Helper()
	patterns, err := ignorefile.ReadAll(strings.NewReader(read(t, "../.dockerignore")))
	must(t, err)
	matcher, err := patternmatcher.New(patterns)
	must(t, err)
	return func(path string) bool {
		ignored, err := matcher.MatchesOrParentMatches(path)
		must(t, err)
		return !ignored
	}
}

// Git takes a missing file for a change, and the image of a clean clone would report its version as dirty.
func TestBuildContextHasEveryTrackedFile(t *testing.T) {
	isSent := inBuildContext(t)
	for _, file := range append(checkoutFiles(t), ".git/HEAD", ".git/index") {
		if !isSent(file) {
			t.Errorf(".dockerignore leaves out %s", file)
		}
	}
}

func TestBuildContextHasNoSecretsOrData(t *testing.T) {
	isSent := inBuildContext(t)
	for _, file := range []string{
		".env", "examples/.env",
		"secrets/ca-key.pem", "deploy/secrets/peer-key.pem", "deploy/secrets/gossip.key", "admin.token",
		"lookupd-data/raft.db", "cmd/lookupd/lookupd-data/raft.db", "peer-a/raft.db", "lookupd.snap",
		"bin/lookupd", "dist/SHA256SUMS",
	} {
		if isSent(file) {
			t.Errorf(".dockerignore lets %s in", file)
		}
	}
}

// Git for Windows sets core.autocrlf, and a script with CRLF line endings fails in the build stage.
func TestScriptsAreCheckedOutWithoutCarriageReturns(t *testing.T) {
	for _, script := range checkoutFiles(t, "deploy/*.sh") {
		out, err := run(t, "..", "git", "-c", "core.autocrlf=true", "cat-file", "--filters", ":"+script)
		must(t, err)
		if strings.Contains(out, "\r") {
			t.Errorf("%s gets CRLF line endings", script)
		}
	}
}
