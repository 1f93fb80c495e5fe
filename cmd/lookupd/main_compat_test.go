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
	if err != nil || len(paths) == 0 {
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
			out := accepted(t, []string{"-print-config"}, variable+"="+value)
			if !strings.Contains(out, "# environment "+variable+"\n") {
				t.Errorf("%s: %s has no effect", path, variable)
			}
			accepted(t, []string{"-check-config", "-config", writeFile(t, line)})
			if !strings.Contains(printed, "\n"+setting+" # ") {
				t.Errorf("%s: %s has another value now:\n%s", path, setting, printed)
			}
		}
	}
}
