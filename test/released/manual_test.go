package released_test

import (
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/fsm"
)

// recordedStatus returns the version and the cluster format in the status that was recorded beside a file.
func recordedStatus(t *testing.T, path string) (version, format string) {
	t.Helper()
	status := regexp.MustCompile(`(?m)^/v1/status .*?"version":"([\d.]+).*?"format":(\d+)`)
	match := status.FindStringSubmatch(string(mustRead(t, filepath.Join(filepath.Dir(path), "answers.txt"))))
	if match == nil {
		t.Fatal("the recording has no status")
	}
	return match[1], match[2]
}

func TestFormatOfEachReleaseIsDocumented(t *testing.T) {
	page := mustRead(t, "../../docs/dev/formats.md")
	eachRelease(t, "secrets.tgz", func(t *testing.T, path string) { // Builds before 0.1.0 have no such file.
		_, format := recordedStatus(t, path)
		commit := filepath.Base(filepath.Dir(path))
		row := regexp.MustCompile("(?m)^\\| [^|]*`" + commit + "`[^|]* \\| " + format + " \\| ")
		if !row.Match(page) {
			t.Errorf("docs/dev/formats.md has no row with the commit %s and the format %s", commit, format)
		}
	})
}

// Operators learn from docs/upgrade.md whether the upgrade from the latest release has a way back.
func TestManualPromisesARollbackOnlyIfTheFormatStays(t *testing.T) {
	page := string(mustRead(t, "../../docs/upgrade.md"))
	eachRelease(t, "commands.txt", func(t *testing.T, path string) { // Only the latest release has this file.
		version, format := recordedStatus(t, path)
		isPromised := strings.Contains(page, "You can go back to "+version+" during the upgrade or after it")
		if isKept := format == strconv.Itoa(fsm.NewestFormat); isPromised != isKept {
			t.Errorf("docs/upgrade.md promises a rollback to %s: %t, but the format stays: %t",
				version, isPromised, isKept)
		}
	})
}
