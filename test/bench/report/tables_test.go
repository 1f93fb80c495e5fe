package report

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWriteTablesReplacesOnlyMeasuredTables(t *testing.T) {
	const page = "<!-- begin of table a -->\nold a\n<!-- end of table a -->\n" +
		"<!-- begin of table b -->\nold b\n<!-- end of table b -->\n"
	path := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(path, []byte(page), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := WriteTables(path, &Run{Tables: []Table{{Name: "b", Rows: [][]string{{"new b"}}}}}); err != nil {
		t.Fatal(err)
	}
	if err := WriteTables(path, &Run{Tables: []Table{{Name: "a"}, {Name: "c"}}}); err == nil {
		t.Error("a table without marks in the page was accepted")
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{"old a": true, "old b": false, "| new b |": true} {
		if strings.Contains(string(got), text) != want {
			t.Errorf("page contains %q: want %t:\n%s", text, want, got)
		}
	}
}
