package output

import (
	"strings"
	"testing"
)

func TestLinesNeverMixWithJSON(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		between  func(*Printer) error
		out, err string
	}{
		{func(*Printer) error { return nil }, `{"message":"a\nb"}`, ""},
		{func(p *Printer) error { return p.JSON(1) }, "1", "a\nb\n"},
		{func(p *Printer) error { return p.Messagef("m") }, `{"message":"a\nm"}`, "b\n"},
		{func(p *Printer) error { return p.Confirm(t.Context(), "OK?") }, `{"message":"b"}`, "a\nOK? [y/N] "},
	} {
		var out, stderr strings.Builder
		streams := Streams{In: strings.NewReader("y\n"), Out: &out, Err: &stderr, InTerminal: true}
		p := &Printer{Streams: streams, Format: JSON}
		p.Linef("a")
		must(t, test.between(p))
		p.Linef("b")
		if must(t, p.Flush()); out.String() != test.out+"\n" || stderr.String() != test.err {
			t.Errorf("got %q and %q, want %q and %q", &out, &stderr, test.out, test.err)
		}
	}
}
