package testutil

import (
	"os"
	"strings"
	"testing"
)

// GeneratedSection checks that the section of a Markdown page that belongs to the running test equals text.
// If update is set, it rewrites the section instead. The section lies between two comments that name the test.
func GeneratedSection(t testing.TB, path, text string, update bool) {
	t.Helper()
	begin, end := "<!-- made by "+t.Name()+" -->\n", "<!-- end of "+t.Name()+" -->"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s has no section for %s", path, t.Name())
	}
	Golden(t, path, before+begin+text+"\n"+end+after, update)
}

// TableRows returns the rows of a Markdown page's tables whose first cell is a name in backticks.
// It maps each name to the remaining cells.
func TableRows(t testing.TB, path string) map[string][]string {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string][]string{}
	for line := range strings.Lines(string(page)) {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		cells := strings.Split(strings.Trim(line, "|\n"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		rows[strings.Trim(cells[0], "`")] = cells[1:]
	}
	return rows
}
