package witness_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// readFile returns a file of the repository.
func readFile(t *testing.T, path ...string) string {
	t.Helper()
	root, err := lab.Root()
	if err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(filepath.Join(root, filepath.Join(path...)))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func TestLatestIsTheMakefilesRelease(t *testing.T) {
	match := regexp.MustCompile(`(?m)^RELEASE\s*:=\s*(\S+)`).FindStringSubmatch(readFile(t, "Makefile"))
	if match == nil {
		t.Fatal("the Makefile does not set RELEASE")
	}
	if got, want := witness.Latest().Commit, match[1]; got != want {
		t.Errorf("the proof mixes in peers of %s, but the latest release is %s: update witness.Latest", got, want)
	}
}

func TestReleasesHaveTheirRecordedFormats(t *testing.T) {
	for _, release := range []witness.Release{witness.Latest(), witness.Legacy()} {
		recorded := readFile(t, "test", "released", "testdata", release.Commit, "answers.txt")
		if !strings.Contains(recorded, fmt.Sprintf(`"format":%d,`, release.Format)) {
			t.Errorf("the recorded status of %s does not have format %d", release.Commit, release.Format)
		}
	}
}
