package build

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

var update = flag.Bool("update", false, "copy the version into the files that repeat it")

const root = "../../.."

// Package managers and Helm ignore the commit in a version, and only upgrade to a higher number.
func TestVersionIsAboveRecordedReleases(t *testing.T) {
	recordings, err := filepath.Glob(filepath.Join(root, "test/released/testdata/*/answers.txt"))
	if err != nil {
		t.Fatal(err)
	}
	statusVersion := regexp.MustCompile(`(?m)^/v1/status .*?"version":"([^"]+)"`)
	compared := 0
	for _, path := range recordings {
		match := statusVersion.FindStringSubmatch(readFile(t, path))
		if match == nil { // The oldest recording has no status.
			continue
		}
		compared++
		if slices.Compare(parseVersion(t, release), parseVersion(t, match[1])) <= 0 {
			t.Errorf("version %s is not above the released %s: raise it in version.go", release, match[1])
		}
	}
	if compared == 0 {
		t.Fatal("no recording has a version")
	}
}

// The release workflow publishes the image and the packages under the version of the programs, and takes the release
// notes from the changelog's section of that name.
func TestVersionIsTheSameEverywhere(t *testing.T) {
	const packageFile = `\b(lookupd[_-])\d+\.\d+\.\d+`
	for file, prefixAndVersion := range map[string]string{
		"deploy/helm/lookupd/Chart.yaml":                        `(?m)^(version: |appVersion: )\S+`,
		"deploy/kubernetes/overlays/example/kustomization.yaml": `(newTag: )[^\s,}]+`,
		"docs/install.md": packageFile,
		"docs/upgrade.md": packageFile,
	} {
		path, pattern := filepath.Join(root, file), regexp.MustCompile(prefixAndVersion)
		got := readFile(t, path)
		if !pattern.MatchString(got) {
			t.Errorf("%s has no version that matches %s", file, pattern)
		}
		testutil.Golden(t, path, pattern.ReplaceAllString(got, "${1}"+release), *update)
	}
	heading := regexp.MustCompile(`(?m)^## \S+`).FindString(readFile(t, filepath.Join(root, "CHANGELOG.md")))
	if want := "## " + release; heading != want {
		t.Errorf("the first section of CHANGELOG.md is %q, want %q", heading, want)
	}
}

// parseVersion returns the major, minor and patch numbers of a version.
func parseVersion(t *testing.T, version string) []int {
	t.Helper()
	var major, minor, patch int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); err != nil {
		t.Fatalf("version %q: %v", version, err)
	}
	return []int{major, minor, patch}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}
