package report

import (
	"fmt"
	"os"
	"strings"
)

// Table is a result that has its own place in docs/availability.md. The first row is the header.
type Table struct {
	Name string
	Rows [][]string
}

// WriteTables replaces the tables of a document that the run has measured, and leaves the others alone.
func WriteTables(path string, r *Run) error {
	if len(r.Tables) == 0 {
		return fmt.Errorf("the run %q has no table for %s", r.Command, path)
	}
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text := string(old)
	for _, t := range r.Tables {
		var b strings.Builder
		b.WriteString("\n")
		markdownTable(&b, t.Rows)
		fmt.Fprintf(&b, "\n`%s`, lookupd %s, %s with %s.\n\n",
			r.Command, r.Versions["lookupd"], r.Machine.Processor, count(r.Machine.Cores, "core"))
		begin, end := "<!-- begin of table "+t.Name+" -->", "<!-- end of table "+t.Name+" -->"
		if text, err = between(text, begin, end, b.String()); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return os.WriteFile(path, []byte(text), 0o644)
}
