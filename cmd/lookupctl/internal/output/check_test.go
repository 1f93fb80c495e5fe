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
		problems = "Warning: skew\nHealthy. 0 critical, 1 warning.\nwarn  clocks        skew\n" +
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

func TestCheckGroupsFindingsWithTheSameAdviceOnlyOnATerminal(t *testing.T) {
	t.Parallel()
	var check api.Check
	for _, id := range []string{"n1:1", "n10:1", "n2:1", "n3:1"} {
		check.Add(api.Finding{Rule: "drained", Level: api.LevelWarn, Subject: id, What: id, Next: "undrain " + id})
	}
	check.Add(api.Finding{Rule: "drained", Level: api.LevelWarn, Subject: "n4:1", Next: "other advice"})
	for _, test := range []struct {
		terminal bool
		format   string
		commands int
	}{
		{true, output.Plain, 1}, {true, output.Wide, 4}, {true, output.JSON, 4}, {false, output.Plain, 4},
	} {
		var out strings.Builder
		p := output.Printer{Streams: output.Streams{Out: &out, OutTerminal: test.terminal}, Format: test.format}
		p.Check(check, test.format)
		got := out.String()
		if strings.Count(got, "undrain") != test.commands || !strings.Contains(got, "other advice") {
			t.Errorf("%+v: want that many commands and the other advice:\n%s", test, got)
		}
		if test.commands == 1 && !strings.Contains(got, "likewise n2:1, n3:1, n10:1;") {
			t.Errorf("the other nsqds are not named:\n%s", got)
		}
	}
}
