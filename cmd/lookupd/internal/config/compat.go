package config

import (
	"flag"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/values"
)

// deprecated lists the settings of earlier releases. They are still accepted, with a warning.
var deprecated = []struct {
	names     string
	zero      any    // zero is the zero value of the settings' type.
	successor string // successor is the flag that replaces them, or "" if the limit is now a constant.
	factor    int    // factor converts the old value to the equivalent value of the successor.
	renamed   bool   // Unless it was merely renamed, an old setting can raise its successor but not lower it.
	why       string
}{
	{"tcp-max-connections", 0, "max-connections", 1, true, "HTTP clients get half as many"},
	{"http-max-connections", 0, "max-connections", 2, false, "HTTP clients get half as many"},
	{
		"tcp-max-connections-per-address http-max-connections-per-address", 0, "max-connections-per-address", 1, false,
		"it applies to nsqds and to HTTP clients",
	},
	{"max-topics", 0, "max-registrations", 10, false, "the topic limit is -max-registrations / 10"},
	{"max-channels-per-topic", 0, "max-registrations", 200, false, "the channel limit is -max-registrations / 200"},
	{"max-registrations-per-producer", 0, "max-registrations", 40, false, "an nsqd's limit is -max-registrations / 40"},
	{names: `gossip-max-members http-max-reads max-bad-client-log-lines max-memory-percent max-pending-changes
		peer-max-connections peer-max-connections-per-peer peer-max-handshakes
		tcp-accept-burst tcp-accept-rate tcp-command-burst tcp-command-rate`, zero: 0},
	{names: `http-answer-timeout http-header-timeout http-idle-timeout http-read-timeout http-write-timeout
		peer-handshake-timeout tcp-answer-timeout tcp-body-timeout tcp-identify-ping-timeout tcp-identify-timeout
		tcp-line-timeout tcp-magic-timeout tcp-write-timeout unreachable-timeout`, zero: time.Duration(0)},
	{names: `http-kept-answers http-max-body-bytes http-max-header-bytes http-max-url-bytes max-pending-bytes
		peer-max-snapshot-bytes tcp-max-body-bytes tcp-max-line-bytes`, zero: values.Bytes(0)},
}

// withDeprecated returns a flag set with the flags of fs and the deprecated ones.
func withDeprecated(fs *flag.FlagSet) *flag.FlagSet {
	all := flag.NewFlagSet(fs.Name(), flag.ContinueOnError)
	all.SetOutput(io.Discard) // Parse returns errors instead of printing them.
	all.Usage = func() {}
	fs.VisitAll(func(f *flag.Flag) { all.Var(f.Value, f.Name, f.Usage) })
	for _, row := range deprecated {
		for _, name := range strings.Fields(row.names) {
			switch row.zero.(type) {
			case int:
				add(all, new(int), values.Int, name, 0, "")
			case time.Duration:
				add(all, new(time.Duration), values.Duration, name, 0, "")
			case values.Bytes:
				add(all, new(values.Bytes), values.Size, name, 0, "")
			}
		}
	}
	return all
}

// applyDeprecated converts the deprecated settings of the source that was just read, and records a warning for each. It
// does not change a successor that is already set, directly or by a source of higher precedence.
func (cfg *Config) applyDeprecated(all *flag.FlagSet) (errs []error) {
	replaced := map[string]bool{}
	var warnings []func()
	for _, row := range deprecated {
		for _, name := range strings.Fields(row.names) {
			origin, given := cfg.origins[name]
			if !given {
				continue
			}
			delete(cfg.origins, name) // The next source may set it too, and needs its own warning.
			note := func(format string, args ...any) {
				cfg.warn("some settings are outdated: change them as shown", spell(name, origin),
					fmt.Sprintf(format, args...))
			}
			text := all.Lookup(name).Value.String()
			switch {
			case text == "0" || text == "0s" || text[0] == '-':
				errs = append(errs, fmt.Errorf("-%s (%s): must be greater than 0, not %s", name, origin, text))
			case row.successor == "":
				note("fixed now: remove it")
			case cfg.origins[row.successor] != "" && !replaced[row.successor]:
				note("ignored, because %s is set: %s", spell(row.successor, cfg.origins[row.successor]), row.why)
			default:
				successor := all.Lookup(row.successor).Value
				n, _ := strconv.Atoi(text) // Every setting with a successor is an integer.
				n = min(n, unlimited/row.factor) * row.factor
				if before, _ := strconv.Atoi(successor.String()); !row.renamed {
					n = max(n, before)
				}
				_ = successor.Set(strconv.Itoa(n))
				replaced[row.successor] = true
				cfg.origins[row.successor] = strings.TrimSuffix(origin, " "+spell(name, origin)) + " " +
					spell(name, origin)
				// The warning is deferred so that it shows the final value.
				warnings = append(warnings, func() {
					note("use %s=%s: %s", spell(row.successor, origin), successor, row.why)
				})
			}
		}
	}
	for _, warn := range warnings {
		warn()
	}
	return errs
}

// spell formats a setting's name as a flag, an environment variable or a TOML key, depending on origin.
func spell(name, origin string) string {
	switch place, _, _ := strings.Cut(origin, " "); place {
	case "environment":
		return "LOOKUPD_" + strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
	case "file":
		return strings.ReplaceAll(name, "-", "_")
	}
	return "-" + name
}
