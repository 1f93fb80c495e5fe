package config

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the generated sections in docs/")

// document compares text with the test's generated section of a page in docs/, or rewrites it with -update.
func document(t *testing.T, name, text string) {
	t.Helper()
	path := "../../../../docs/" + name
	begin, end := "<!-- made by "+t.Name()+" -->\n", "<!-- end of "+t.Name()+" -->"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s has no place for %s", path, t.Name())
	}
	want := before + begin + text + "\n" + end + after
	if *update {
		err = os.WriteFile(path, []byte(want), 0o644)
	} else if want != string(page) {
		err = fmt.Errorf("%s is out of date: go test ./cmd/lookupd/internal/config -run %s -update", path, t.Name())
	}
	if err != nil {
		t.Error(err)
	}
}

func TestFlagsAreDocumented(t *testing.T) {
	cfg, err := Parse(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	table := ""
	for _, s := range helpSections {
		table += fmt.Sprintf("\n**%s**\n\n| flag | default | description |\n|---|---|---|\n", s.heading)
		for _, name := range strings.Fields(s.common + " " + s.rest) {
			f := cfg.flags.Lookup(name)
			value := strings.TrimSpace(strings.Replace(f.DefValue, host, "host name", 1))
			if value == "false" || value == "0" {
				value = ""
			}
			table += fmt.Sprintf("| `-%s` | %s | %s |\n", name, value, strings.ReplaceAll(f.Usage, "|", "\\|"))
		}
	}
	document(t, "configuration.md", table)
}

func TestOutdatedSettingsAreDocumented(t *testing.T) {
	table, fixed := "\n| outdated | use | note |\n|---|---|---|\n", []string{}
	for _, row := range deprecated {
		for _, name := range strings.Fields(row.names) {
			use := "`-" + row.successor + "`"
			if row.factor > 1 {
				use += fmt.Sprintf(", %d times as high", row.factor)
			}
			if row.successor == "" {
				fixed = append(fixed, "`"+name+"`")
			} else {
				table += fmt.Sprintf("| `%s` | %s | %s |\n", name, use, row.why)
			}
		}
	}
	slices.Sort(fixed)
	document(t, "upgrade.md", table+"\nThese limits are fixed now, so remove them: "+strings.Join(fixed, ", ")+".\n")
}
