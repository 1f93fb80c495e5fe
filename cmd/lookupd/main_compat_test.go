package main

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupd/internal/config"
)

// released holds one directory of recorded output for each release.
const released = "../../test/released/testdata"

// recorded returns the text of a file of each release that has it.
func recorded(t *testing.T, name string) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(released, "*", name))
	if err != nil || len(paths) < 2 {
		t.Fatalf("%s of %v, %v", name, paths, err)
	}
	texts := map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		texts[path] = string(text)
	}
	return texts
}

// accepted runs lookupd, requires exit code 0 and returns all output.
func accepted(t *testing.T, args []string, env ...string) string {
	t.Helper()
	var out, stderr bytes.Buffer
	if code := run(args, env, &out, &stderr); code != exitStopped {
		t.Errorf("%v %v: exit code %d: %s", args, env, code, stderr.String())
	}
	return stderr.String() + out.String()
}

func TestReleasedFlagsStillExist(t *testing.T) {
	t.Parallel()
	for path, help := range recorded(t, "flags.txt") {
		flags := regexp.MustCompile(`(?m)^  -([a-z-]+)`).FindAllStringSubmatch(help, -1)
		if len(flags) < 40 {
			t.Errorf("%s: %d flags only", path, len(flags))
		}
		for _, match := range flags {
			if _, err := config.Parse([]string{"-" + match[1] + "=", "-help"}, nil); !errors.Is(err, flag.ErrHelp) {
				t.Errorf("%s: -%s is gone", path, match[1])
			}
		}
	}
}

func TestReleasedSettingsKeepTheirValues(t *testing.T) {
	t.Parallel()
	for path, config := range recorded(t, "config.toml") {
		accepted(t, []string{"-check-config", "-config", path})
		printed := "\n" + accepted(t, []string{"-print-config", "-config", path})
		for line := range strings.Lines(config) {
			setting, _, _ := strings.Cut(strings.TrimSpace(line), " # ")
			key, value, _ := strings.Cut(setting, " = ")
			value = strings.Trim(strings.Trim(value, "[]"), `"`)
			accepted(t, []string{"-check-config", "-" + strings.ReplaceAll(key, "_", "-") + "=" + value})
			variable := "LOOKUPD_" + strings.ToUpper(key)
			if out := accepted(t, []string{"-print-config"}, variable+"="+value); !strings.Contains(out, variable) {
				t.Errorf("%s: %s has no effect, and no warning says so", path, variable)
			}
			accepted(t, []string{"-check-config", "-config", writeFile(t, line)})
			if strings.Contains(printed, "\n"+key+" = ") && !strings.Contains(printed, "\n"+setting+" # ") {
				t.Errorf("%s: %s has another value now:\n%s", path, setting, printed)
			}
		}
	}
}

func TestDeprecatedSettingsSetTheirSuccessor(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		args []string
		env  []string
		file string
		want string // want is a line in the output of -print-config.
		warn []string
	}{
		"a flag": {
			args: []string{"-tcp-max-connections=7"}, want: "max_connections = 7 # flag -tcp-max-connections\n",
			warn: []string{`-tcp-max-connections="use -max-connections=7: `},
		},
		"a variable": {
			env:  []string{"LOOKUPD_TCP_MAX_CONNECTIONS=7"},
			want: "max_connections = 7 # environment LOOKUPD_TCP_MAX_CONNECTIONS\n",
			warn: []string{`LOOKUPD_TCP_MAX_CONNECTIONS="use LOOKUPD_MAX_CONNECTIONS=7: `},
		},
		"a key": {
			file: "tcp_max_connections = 7", want: "lookupd.toml tcp_max_connections\n",
			warn: []string{`tcp_max_connections="use max_connections=7: `},
		},
		"HTTP clients get half": {
			args: []string{"-http-max-connections=6000", "-tcp-max-connections=9000"},
			want: "max_connections = 12000 # flag",
			warn: []string{
				`-tcp-max-connections="use -max-connections=12000: `,
				`-http-max-connections="use -max-connections=12000: `,
			},
		},
		"a part of a limit does not lower it": {
			args: []string{"-max-topics=5"}, want: "max_registrations = 2000000 # flag -max-topics\n",
			warn: []string{`-max-topics="use -max-registrations=2000000: `},
		},
		"as good as unlimited": {
			args: []string{"-max-channels-per-topic=100000000"}, want: "max_registrations = 1000000000 # flag",
			warn: []string{`-max-channels-per-topic="use -max-registrations=1000000000: `},
		},
		"both names": {
			args: []string{"-tcp-max-connections=7", "-max-connections=70"}, want: "max_connections = 70 # flag\n",
			warn: []string{`-tcp-max-connections="ignored, because -max-connections is set: `},
		},
		"both variables": {
			env:  []string{"LOOKUPD_TCP_MAX_CONNECTIONS=7", "LOOKUPD_MAX_CONNECTIONS=70"},
			want: "max_connections = 70 # environment LOOKUPD_MAX_CONNECTIONS\n",
			warn: []string{`LOOKUPD_TCP_MAX_CONNECTIONS="ignored, because LOOKUPD_MAX_CONNECTIONS is set: `},
		},
		"an outdated flag before variable and key": {
			args: []string{"-tcp-max-connections=7"}, env: []string{"LOOKUPD_MAX_CONNECTIONS=70"},
			file: "max_connections = 700",
			want: "max_connections = 7 # flag", warn: []string{`"use -max-connections=7: `},
		},
		"a flag before the outdated variable and key": {
			args: []string{"-max-connections=70"}, env: []string{"LOOKUPD_TCP_MAX_CONNECTIONS=7"},
			file: "http_max_connections = 700",
			want: "max_connections = 70 # flag\n",
			warn: []string{`LOOKUPD_TCP_MAX_CONNECTIONS="ignored`, ` http_max_connections="ignored`},
		},
		"an outdated variable before the outdated key": {
			env: []string{"LOOKUPD_TCP_MAX_CONNECTIONS=7"}, file: "tcp_max_connections = 700",
			want: "max_connections = 7 # environment",
			warn: []string{`LOOKUPD_TCP_MAX_CONNECTIONS="use`, ` tcp_max_connections="ignored`},
		},
		"limits that are fixed": {
			args: []string{"-http-kept-answers=0"}, env: []string{"LOOKUPD_TCP_ACCEPT_RATE=5"},
			file: "http_idle_timeout = 1500",
			warn: []string{
				`-http-kept-answers="fixed now: remove it"`, `LOOKUPD_TCP_ACCEPT_RATE="fixed now`,
				`http_idle_timeout="fixed now`,
			},
		},
		"none": {args: []string{"-max-connections=70"}, want: "max_connections = 70 # flag\n"},
	} {
		t.Run(name, func(t *testing.T) {
			args := c.args
			if c.file != "" {
				args = append(args, "-config", writeFile(t, c.file))
			}
			for _, command := range []string{"-print-config", "-check-config"} {
				var out, stderr bytes.Buffer
				if code := run(append(args, command), c.env, &out, &stderr); code != exitStopped {
					t.Errorf("%s: exit code %d", command, code)
				}
				if command == "-print-config" && !strings.Contains(out.String(), c.want) {
					t.Errorf("no %q in:\n%s", c.want, out.String())
				}
				if lines := strings.Count(stderr.String(), "\n"); lines != min(1, len(c.warn)) ||
					strings.Count(stderr.String(), "WARNING") != lines {
					t.Errorf("%s: %d lines: %s", command, lines, stderr.String())
				}
				for _, warn := range c.warn {
					if !strings.Contains(stderr.String(), warn) {
						t.Errorf("%s: no %s in: %s", command, warn, stderr.String())
					}
				}
			}
		})
	}
}
