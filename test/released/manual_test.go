package released_test

import (
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/lookupd/lookupd/fsm"
)

// documentedFormats returns the cluster format that the table in docs/upgrade.md gives to each release. It fails the
// test unless the table promises a rollback at any time for exactly those with the newest format.
func documentedFormats(t *testing.T) map[string]string {
	t.Helper()
	row := regexp.MustCompile(`(?m)^\| (.*) \| (\d+) \| (.*) \|$`)
	release := regexp.MustCompile(`\d+\.\d+\.\d+(\+\w+)?`)
	formats := map[string]string{}
	for _, cells := range row.FindAllStringSubmatch(string(mustRead(t, "../../docs/upgrade.md")), -1) {
		releases, format, rollback := cells[1], cells[2], cells[3]
		isNewest, isPromised := format == strconv.Itoa(fsm.NewestFormat), rollback == "at any time"
		if isNewest != isPromised {
			t.Errorf("docs/upgrade.md wrongly says that you can roll back to %s %q", releases, rollback)
		}
		for _, name := range release.FindAllString(releases, -1) {
			formats[name] = format
		}
	}
	return formats
}

// Operators learn from the table in docs/upgrade.md whether an upgrade has a way back.
func TestManualHasTheFormatOfEachRelease(t *testing.T) {
	documented := documentedFormats(t)
	check := func(t *testing.T, release, format string) {
		t.Helper()
		if documented[release] != format {
			t.Errorf("docs/upgrade.md gives %s the format %q, want %s", release, documented[release], format)
		}
	}

	// The first section of the changelog has the version of the checkout.
	heading := regexp.MustCompile(`(?m)^## (\S+)`).FindSubmatch(mustRead(t, "../../CHANGELOG.md"))
	if heading == nil {
		t.Fatal("CHANGELOG.md has no section")
	}
	check(t, string(heading[1]), strconv.Itoa(fsm.NewestFormat))

	status := regexp.MustCompile(`(?m)^/v1/status .*?"version":"([\d.]+).*?"format":(\d+)`)
	eachRelease(t, "secrets.tgz", func(t *testing.T, path string) { // Builds before 0.1.0 have no such file.
		dir := filepath.Dir(path)
		match := status.FindStringSubmatch(string(mustRead(t, filepath.Join(dir, "answers.txt"))))
		if match == nil {
			t.Fatal("the recording has no status")
		}
		release, format, commit := match[1], match[2], filepath.Base(dir)
		if commit == "f508f60" { // This is the first recording of format 3, but no release.
			return
		}
		if release == "0.1.0" { // Several builds have this number.
			release += "+" + commit
		}
		check(t, release, format)
	})
}
