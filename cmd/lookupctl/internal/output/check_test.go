package output_test

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
	"github.com/lookupd/lookupd/internal/api"
)

func TestCheckFoldsPassedRulesOnlyOnATerminal(t *testing.T) {
	t.Parallel()
	check := api.Check{Status: "Healthy."}
	check.Add(api.Finding{Rule: "lag", Level: api.LevelOK, What: "no lag"})
	check.Add(api.Finding{Rule: "disk", Level: api.LevelOK, What: "enough space"})
	check.Add(api.Finding{Rule: "departed", Level: api.LevelOK, What: "one left", Impact: "messages wait"})
	check.Add(api.Finding{Rule: "clocks", Level: api.LevelWarn, What: "skew"})
	const (
		problems = "Warning: skew\nHealthy. 0 critical, 1 warnings.\nwarn  clocks        skew\n" +
			"ok    departed      one left\n                    -> messages wait\n"
		listed = "ok    lag           no lag\nok    disk          enough space\n"
		folded = "ok    2 rules       found nothing; -o wide lists them\n"
	)
	for _, test := range []struct {
		terminal     bool
		format, want string
	}{
		{true, output.Plain, folded}, {true, output.Wide, listed}, {false, output.Plain, listed},
	} {
		var out strings.Builder
		streams := output.Streams{Out: &out, OutTerminal: test.terminal}
		p := output.Printer{Streams: streams, Format: test.format, NoColor: true}
		p.Check(check, test.format)
		if out.String() != problems+test.want {
			t.Errorf("terminal %t, format %s: got\n%s", test.terminal, test.format, &out)
		}
	}
}
