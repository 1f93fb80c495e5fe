package output

import (
	"errors"
	"strings"
	"syscall"
	"testing"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

func TestFlushReportsWriteError(t *testing.T) {
	t.Parallel()
	for _, format := range Formats {
		p := &Printer{Streams: Streams{Out: fullDisk{}}, Format: format}
		must(t, p.Table(1, &Table{columns: []string{"A"}, Rows: [][]any{{1}}}))
		if err := p.Flush(); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: got %v", format, err)
		}
	}
}

func TestOnlyTablesForPeopleAreSortedAndGrouped(t *testing.T) {
	t.Parallel()
	table := NewTable("NSQD", "ADD")
	table.SortByName, table.GroupEqualRows = true, true
	table.Add("n19:1", "a")
	table.Add("n1:1", "a")
	table.Add("n2:1", "b")
	table.Add("n:1", "c")
	for format, want := range map[string]string{
		Plain: "NSQD ADD n:1 c n1:1 and 1 more a n2:1 b",
		Wide:  "NSQD ADD n:1 c n1:1 a n2:1 b n19:1 a",
		CSV:   "NSQD,ADD n19:1,a n1:1,a n2:1,b n:1,c",
		Name:  "n19:1 n1:1 n2:1 n:1",
		JSON:  `[["n19:1","a"],["n1:1","a"],["n2:1","b"],["n:1","c"]]`,
	} {
		var out strings.Builder
		p := Printer{Streams: Streams{Out: &out, OutTerminal: true}, Format: format}
		err := p.Table(table.Rows, table)
		if got := strings.Join(strings.Fields(out.String()), " "); err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", format, got, err, want)
		}
	}
}

func TestPipeGetsEveryRow(t *testing.T) {
	t.Parallel()
	table := NewTable("NSQD", "ADD")
	table.GroupEqualRows = true
	table.Add("n1:1", "a")
	table.Add("n2:1", "a")
	var out strings.Builder
	p := Printer{Streams: Streams{Out: &out}, Format: Plain}
	err := p.Table(table.Rows, table)
	if got := strings.Join(strings.Fields(out.String()), " "); err != nil || got != "NSQD ADD n1:1 a n2:1 a" {
		t.Errorf("got %q, %v", got, err)
	}
}
