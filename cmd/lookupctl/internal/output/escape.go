package output

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/lookupd/lookupd/internal/api"
)

// escape replaces the characters that could control a terminal or reorder its text, including tabs and all line
// breaks, with the \u notation of Go and JSON.
func escape(s string) string {
	var b strings.Builder
	for _, r := range s {
		if unicode.In(r, unicode.Cc, unicode.Zl, unicode.Zp, unicode.Bidi_Control) {
			fmt.Fprintf(&b, `\u%04x`, r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// escapeLines is like escape, but keeps \n.
func escapeLines(s string) string {
	lines := strings.Split(s, "\n")
	for i, line := range lines {
		lines[i] = escape(line)
	}
	return strings.Join(lines, "\n")
}

var (
	formulaStart = regexp.MustCompile(`^\s*[-+=@]`)
	harmlessDash = regexp.MustCompile(`^-\d*$`) // a placeholder or a negative number
)

// cell prepares a value for a table. In CSV, a leading apostrophe keeps spreadsheets from evaluating it.
func (p *Printer) cell(value any) any {
	if health, ok := value.(api.Health); ok {
		return p.colored(string(health))
	}
	switch s := fmt.Sprint(value); {
	case p.Format == CSV && formulaStart.MatchString(s) && !harmlessDash.MatchString(s):
		return "'" + escape(s)
	case escape(s) != s:
		return escape(s)
	}
	return value // Numbers keep their type, which aligns them to the right.
}
