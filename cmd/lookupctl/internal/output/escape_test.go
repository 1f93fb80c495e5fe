package output

import (
	"errors"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

func TestControlCharactersAreEscapedEverywhere(t *testing.T) {
	t.Parallel()
	const controls = "\x1b\r\a\u009b\u202e\t\u2028\u2029"
	for _, format := range Formats {
		var b strings.Builder
		p := &Printer{
			Streams: Streams{In: strings.NewReader("y\n"), Out: &b, Err: &b, InTerminal: true},
			Format:  format,
		}
		p.Linef("%s", controls)
		p.Notef("%s", controls)
		check := api.Check{Sentence: controls, Findings: []api.Finding{{What: controls, Next: controls}}}
		p.Check(check, format)
		p.Check(check, "nagios")
		must(t, p.Table(controls, &Table{columns: []string{"A"}, Rows: [][]any{{controls}, {api.Health(controls)}}}))
		must(t, errors.Join(p.Confirm(t.Context(), controls), p.Log(strings.NewReader(controls)), p.Flush()))
		if got := b.String(); strings.ContainsAny(got, controls) || strings.Count(got, `\u001b`) < 9 {
			t.Errorf("%s: %q", format, got)
		}
	}
}

func TestCSVCellsAreNeverFormulas(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	p := &Printer{Streams: Streams{Out: &b}, Format: CSV}
	must(t, p.Table(nil, &Table{Rows: [][]any{{"=1+1", "@A", "+1", "-1+A1", " =1", "-", -1, "a=b", "a\n=1"}}}))
	if want := `'=1+1,'@A,'+1,'-1+A1,' =1,-,-1,a=b,a\u000a=1`; !strings.Contains(b.String(), want) {
		t.Errorf("got %s, want %s", &b, want)
	}
}
