package config

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

const docs = "../../../../docs/"

var update = flag.Bool("update", false, "rewrite the generated sections in docs/")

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
			value := strings.TrimSpace(f.DefValue)
			// A host name such as "lookupd" occurs in other defaults too.
			if name == "broadcast-address" || name == "node-name" {
				value = strings.Replace(value, host, "host name", 1)
			}
			if value == "false" || value == "0" {
				value = ""
			}
			table += fmt.Sprintf("| `-%s` | %s | %s |\n", name, value, strings.ReplaceAll(f.Usage, "|", "\\|"))
		}
	}
	testutil.GeneratedSection(t, docs+"configuration.md", table, *update)
}
