package deploy_test

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The copyright file has the licence of each module in the binaries, and the man page
// each flag.
func TestPackageDocuments(t *testing.T) {
	copyright, err := run(t, "", "./copyright.sh")
	if err != nil {
		t.Fatal(err, copyright)
	}
	linked, err := run(t, "", "go", "version", "-m", bin)
	if err != nil {
		t.Fatal(err, linked)
	}
	modules := regexp.MustCompile(`(?m)^\tdep\t(\S+)\t(\S+)`).FindAllStringSubmatch(linked, -1)
	if len(modules) < 30 {
		t.Errorf("found %d modules:\n%s", len(modules), linked)
	}
	for _, m := range modules {
		_, text, _ := strings.Cut(copyright, "\n======== "+m[1]+"@"+m[2]+" ========\n")
		text, _, _ = strings.Cut(text, "\n========")
		if !strings.Contains(strings.ToLower(text), "copyright") {
			t.Errorf("no licence of %s %s", m[1], m[2])
		}
	}
	page, err := run(t, "", "./manual.sh", filepath.Join(bin, "lookupd"))
	if err != nil {
		t.Fatal(err, page)
	}
	for _, flag := range daemonFlags(t) {
		if !strings.Contains(page, "\n.TP\n.B \\-"+strings.ReplaceAll(flag, "-", `\-`)+"\n") {
			t.Errorf("the man page lacks -%s", flag)
		}
	}
}
