// Package text formats counts, lists, names and suggested commands in messages for operators.
package text

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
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

// Count is Plural for a phrase that needs more than an "s", such as "1 peer is" or "2 peers are".
func Count(n int, one, several string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, several)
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

// Name returns "topic T" or "channel C of topic T".
func Name(name registry.Name) string {
	if name.Channel == "" {
		return "topic " + name.Topic
	}
	return "channel " + name.Channel + " of topic " + name.Topic
}

// Topics returns "topic T" or "N topics (such as T)".
func Topics(count int, first []string) string {
	if count == 1 {
		return "topic " + first[0]
	}
	return fmt.Sprintf("%d topics (such as %s)", count, first[0])
}

// NSQDURL returns the URL of an action on a topic or channel in nsqd's HTTP API, quoted for a shell.
func NSQDURL(address, action string, name registry.Name) string {
	base := url.URL{Scheme: "http", Host: address}
	return Quote(base.String() + api.ChangePath(action, name))
}

// OneLine makes a string that a client has chosen fit into a message.
func OneLine(s string) string { return fmt.Sprintf("%.80s", strings.ReplaceAll(s, "\n", " ")) }

// Age formats a duration in one unit, as prune's --older-than accepts it. It rounds down, so that nothing looks older
// than that flag finds it.
func Age(age time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case age >= 2*day:
		return fmt.Sprintf("%dd", age/day)
	case age >= 2*time.Hour:
		return fmt.Sprintf("%dh", age/time.Hour)
	case age >= 2*time.Minute:
		return fmt.Sprintf("%dm", age/time.Minute)
	}
	return fmt.Sprintf("%ds", age/time.Second)
}

var digitsOrText = regexp.MustCompile(`\d+|\D+`)

// CompareNames orders host names and addresses for people: nsqd2 comes before nsqd10.
func CompareNames(a, b string) int {
	compareParts := func(a, b string) int {
		x, errA := strconv.ParseUint(a, 10, 64)
		y, errB := strconv.ParseUint(b, 10, 64)
		if errA != nil || errB != nil {
			// Without the colon, a host comes before the longer names that begin with it.
			return cmp.Compare(strings.TrimSuffix(a, ":"), strings.TrimSuffix(b, ":"))
		}
		return cmp.Compare(x, y)
	}
	return slices.CompareFunc(digitsOrText.FindAllString(a, -1), digitsOrText.FindAllString(b, -1), compareParts)
}
