// Package text formats counts, lists and suggested commands in messages for operators.
package text

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// MaxListed is the number of names that a message lists before it only counts the rest.
const MaxListed = 10

// Plural returns a count with its noun, such as "1 topic" or "2 topics".
func Plural[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// List joins the first MaxListed names with commas, and counts the rest.
func List(names []string) string {
	if more := len(names) - MaxListed; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:MaxListed], ", "), more)
	}
	return strings.Join(names, ", ")
}

var plainWord = regexp.MustCompile(`^[\w./:@%+,-]+$`)

// Quote returns s as one literal word of a POSIX shell.
func Quote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Command returns a lookupctl command line that is safe to paste into a shell. The subcommand is
// trusted and may include flags. The arguments are quoted, and follow "--" if one looks like a flag.
func Command[S ~string](subcommand string, args ...S) string {
	line := "lookupctl " + subcommand
	if slices.ContainsFunc(args, func(arg S) bool { return strings.HasPrefix(string(arg), "-") }) {
		line += " --"
	}
	for _, arg := range args {
		line += " " + Quote(string(arg))
	}
	return line
}
