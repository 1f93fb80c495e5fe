// Package values reads what people type into flags, variables, files and requests: each sort of
// value in one way.
//
// An error says what is wrong with a text and what to write instead. The caller adds the text, and
// where it stands.
package values

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Unquote removes matching quotes around a text. A shell does so, but `docker run --env-file`,
// Kubernetes and supervisors pass them on.
func Unquote(text string) string {
	for len(text) > 1 && (text[0] == '"' || text[0] == '\'') && strings.IndexByte(text[1:], text[0]) == len(text)-2 {
		text = text[1 : len(text)-1]
	}
	return text
}

// clean also removes blanks around a text.
func clean(text string) string { return strings.TrimSpace(Unquote(strings.TrimSpace(text))) }

var variable = regexp.MustCompile(`\$[A-Za-z_{(]`)

// assignment matches a variable that lookupd or lookupctl reads, at the start of a word. After a comma, TZ may be the
// name of a network. systemd joins a quoted value and the next word, so lookupctl's variables match anywhere.
var assignment = regexp.MustCompile(`(?:^|[\s,;"'])(LOOKUPD_[A-Z0-9_]+|GO(?:DEBUG|GC|MAXPROCS|MEMLIMIT|TRACEBACK)|` +
	`(?i:https?_proxy|no_proxy)|TMPDIR)=|[^\s,]\s+(TZ)=|(LOOKUPD_(?:ADDR|TOKEN_FILE|CA_FILE))=`)

// SwallowedError means that a value contains the assignment of another variable. It omits both values, because the
// second may be a secret.
type SwallowedError struct{ Variable string }

func (e SwallowedError) Error() string {
	return "the value contains another variable, " + e.Variable + ": put each variable on a line of its own"
}

// CheckSwallowed returns a SwallowedError for what becomes of two variables on one line of an environment file.
func CheckSwallowed(text string) error {
	if match := assignment.FindStringSubmatch(text); match != nil {
		return SwallowedError{strings.Join(match[1:], "")}
	}
	return nil
}

// Text reads a name or a path. It refuses what only a shell would replace or leave out.
func Text(text string) (string, error) {
	text = clean(text)
	if err := CheckSwallowed(text); err != nil {
		return "", err
	}
	switch {
	case strings.Trim(text, `"'`) != text:
		return "", errors.New("a quote is missing, or one too many; a list is written as a,b")
	case text == "~" || strings.HasPrefix(text, "~/"):
		return "", errors.New("~ is not replaced here: write the whole path")
	case variable.MatchString(text):
		return "", errors.New("variables are not replaced here: write the value itself")
	case strings.HasPrefix(text, "#") || strings.Contains(text, " #"):
		return "", errors.New("a comment cannot stand here: remove it, from the # on")
	}
	return text, nil
}

// List reads items between commas. One comma too many does no harm.
func List[T any](text string, item func(string) (T, error)) (all []T, err error) {
	if err := CheckSwallowed(text); err != nil { // The error of an item would quote it.
		return nil, err
	}
	for part := range strings.SplitSeq(clean(text), ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		one, err := item(part)
		switch {
		case err != nil && part == text:
			return nil, err
		case err != nil:
			return nil, fmt.Errorf("%q: %w", part, err)
		}
		all = append(all, one)
	}
	if len(all) == 0 && text != "" {
		return nil, errors.New("there is nothing between the commas")
	}
	return all, nil
}

// Host reads a host name or an IP address.
func Host(text string) (string, error) {
	text, err := Text(text)
	if err != nil {
		return "", err
	}
	if _, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return strings.Trim(text, "[]"), nil
	}
	odd := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_.", r)
	}
	switch _, _, err := net.SplitHostPort(text); {
	case strings.Contains(text, "://"):
		return "", errors.New("a URL cannot stand here: write the host alone")
	case strings.ContainsAny(text, " ;,"):
		return "", errors.New("more than one host; in a list, write commas between them")
	case err == nil:
		return "", errors.New("a port cannot stand here: write the host alone")
	case text == "*":
		return "", errors.New("* is not an address: for all addresses of this host, write 0.0.0.0")
	case strings.ContainsFunc(text, odd):
		return "", errors.New("neither a host name nor an IP address")
	case strings.Contains(text, ".") && strings.Trim(text, "0123456789.") == "":
		return "", errors.New("not an IP address")
	}
	return text, nil
}

// Listener returns a reader for an address to listen on. It adds the port to one that has none,
// unless port is "".
func Listener(port string) func(string) (string, error) {
	return func(text string) (string, error) {
		host, port, err := split(text, port)
		return join(host, port), err
	}
}

// Address is Listener for an address to connect to.
func Address(port string) func(string) (string, error) {
	return func(text string) (string, error) {
		host, port, err := split(text, port)
		switch {
		case err != nil:
		case host == "":
			err = errors.New("the host is missing")
		case port == "0":
			err = errors.New("0 is not a port to connect to")
		}
		return join(host, port), err
	}
}

func join(host, port string) string {
	if port == "" {
		return host
	}
	return net.JoinHostPort(host, port)
}

func split(text, usual string) (host, port string, err error) {
	if text, err = Text(text); err != nil {
		return "", "", err
	}
	if strings.Contains(text, "://") {
		return "", "", errors.New("a URL cannot stand here: write host:port")
	}
	if isPort(text) {
		return "", "", fmt.Errorf("the host is missing: write host:%s", text)
	}
	host, port, noPort := net.SplitHostPort(text)
	switch {
	case noPort != nil: // or more is wrong: Host finds out
		host, port = text, usual
	case !isPort(port):
		return "", "", fmt.Errorf("%q is not a port: write a number up to 65535", port)
	}
	if host != "" {
		host, err = Host(host)
	}
	return host, port, err
}

func isPort(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil
}

// URL returns a reader for an HTTP server: a URL, or an address as Address reads it.
func URL(port string) func(string) (string, error) {
	return func(text string) (string, error) {
		if !strings.Contains(text, "://") {
			return Address(port)(text)
		}
		text, err := Text(text)
		if err != nil {
			return "", err
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || u.Scheme != "http" && u.Scheme != "https" {
			return "", errors.New("not a URL such as https://host:" + port)
		}
		return strings.TrimSuffix(text, "/"), nil
	}
}

// Network reads a network, or one address.
func Network(text string) (netip.Prefix, error) {
	text, err := Text(text)
	if err != nil {
		return netip.Prefix{}, err
	}
	if one, err := netip.ParseAddr(text); err == nil {
		return one.Unmap().Prefix(one.Unmap().BitLen())
	}
	network, err := netip.ParsePrefix(text)
	if err != nil {
		return network, errors.New("not a network such as 10.0.0.0/8, or an IP address")
	}
	// Client addresses are compared in their IPv4 form, so an IPv4-mapped prefix would match nobody.
	if network.Masked().Addr().Is4In6() {
		return network.Addr().Unmap().Prefix(network.Bits() - 96)
	}
	return network, nil
}

// Duration reads a number with its unit.
func Duration(text string) (time.Duration, error) {
	text = clean(text)
	d, err := time.ParseDuration(text)
	if err != nil && text != "" && strings.Trim(text, "0123456789.") == "" {
		return 0, fmt.Errorf("the unit is missing: write %ss for seconds, or %sms for milliseconds", text, text)
	}
	if err != nil {
		return 0, errors.New("not a duration such as 500ms, 45s, 5m or 1h")
	}
	return d, nil
}

// Switch reads true or false.
func Switch(text string) (bool, error) {
	on, err := strconv.ParseBool(clean(text))
	if err != nil {
		return false, errors.New("neither true nor false")
	}
	return on, nil
}

// Int reads a whole number.
func Int(text string) (int, error) {
	n, err := strconv.ParseInt(clean(text), 0, strconv.IntSize)
	if err != nil {
		return 0, errors.New("not a whole number, or too large")
	}
	return int(n), nil
}

// Float reads a number.
func Float(text string) (float64, error) {
	n, err := strconv.ParseFloat(clean(text), 64)
	if err != nil || math.IsNaN(n) {
		return 0, errors.New("not a number such as 1.5")
	}
	return n, nil
}

// Bytes is a size.
type Bytes int64

// units are the words for sizes, the largest first; each is 1024 of the next.
var units = []string{"GiB", "MiB", "KiB", "B"}

func (b Bytes) String() string {
	n, unit := int64(b), len(units)-1
	for ; unit > 0 && n != 0 && n%1024 == 0; unit-- {
		n /= 1024
	}
	return strconv.FormatInt(n, 10) + units[unit]
}

// Size reads a number of bytes, which may have a unit.
func Size(text string) (Bytes, error) {
	text = clean(text)
	factor := int64(1)
	for i, unit := range units {
		if digits, found := strings.CutSuffix(text, unit); found {
			text, factor = strings.TrimSpace(digits), 1<<(10*(len(units)-1-i))
			break
		}
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64/factor {
		return 0, errors.New("not a size such as 65536, 64KiB, 16MiB or 1GiB")
	}
	return Bytes(n * factor), nil
}
