package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestValues: each sort of value is read in one way, wherever it can stand.
func TestValues(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	peer := w.cluster(1).Running()[0].HTTPAddress()
	token := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(token, []byte("0123456789abcdef\n"), 0o600))
	for sort, c := range map[string]struct {
		setting             string
		taken, value        string // the text, and what -print-config makes of it
		refused, cause      string
		option, optionTaken string // of lookupctl
		parameter           string // of the HTTP API
	}{
		"address": {
			setting: "tcp-address", taken: ` "127.0.0.1:1"`, value: `"127.0.0.1:1"`, refused: "host1:99999", cause: "is not a port",
			option: "--address", optionTaken: " " + peer,
		},
		"list": {
			setting: "join", taken: "host1, host2:1 ,", value: `["host1", "host2:1"]`, refused: "host1 host2", cause: "more than one host",
			option: "--address", optionTaken: "127.0.0.1:1, " + peer + ",",
		},
		"network":  {setting: "tcp-allow-cidr", taken: "10.1.2.3, 10.2.0.0/16,", value: `"10.1.2.3/32,10.2.0.0/16"`, refused: "host1", cause: "not a network"},
		"size":     {setting: "min-free-disk", taken: `"16 MiB"`, value: `"16MiB"`, refused: "512M", cause: "not a size"},
		"duration": {setting: "tombstone-lifetime", taken: `"30s"`, value: `"30s"`, refused: "5 minutes", cause: "not a duration", option: "--timeout", parameter: "/lookup?topic=none&wait="},
		"switch":   {setting: "ui", taken: "F", value: "false", refused: "yes", cause: "neither true nor false", option: "--stale", parameter: "/v1/logs?lines=1&follow="},
		"path":     {setting: "data-path", taken: "'/my data'", value: `"/my data"`, refused: "~/data", cause: "~ is not replaced", option: "--token-file", optionTaken: `"` + token + `"`},
		"name":     {setting: "node-name", taken: `"p1"`, value: `"p1"`, refused: "$HOSTNAME", cause: "variables are not replaced"},
		"number":   {setting: "bootstrap-expect", taken: " 3", value: "3", refused: "three", cause: "not a whole number"},
	} {
		t.Run(sort, func(t *testing.T) {
			t.Parallel()
			key := strings.ReplaceAll(c.setting, "-", "_")
			file := filepath.Join(t.TempDir(), "lookupd.toml")
			for place, print := range map[string]func(text string) *exec.Cmd{
				"flag": func(text string) *exec.Cmd {
					return exec.Command(binaries.lookupd, "-print-config", "-"+c.setting+"="+text)
				},
				"variable": func(text string) *exec.Cmd {
					cmd := exec.Command(binaries.lookupd, "-print-config")
					cmd.Env = []string{"LOOKUPD_" + strings.ToUpper(key) + "=" + text}
					return cmd
				},
				"file": func(text string) *exec.Cmd {
					must(t, os.WriteFile(file, fmt.Appendf(nil, "%s = %q\n", key, text), 0o600))
					return exec.Command(binaries.lookupd, "-print-config", "-config", file)
				},
			} {
				if out, err := print(c.taken).CombinedOutput(); err != nil || !strings.Contains(string(out), "\n"+key+" = "+c.value+" # "+place) && !strings.Contains(string(out), "\n"+key+" = "+c.value+" # environment") {
					t.Errorf("%s %q: %v, no %s in\n%s", place, c.taken, err, c.value, out)
				}
				var exit *exec.ExitError
				if out, err := print(c.refused).CombinedOutput(); !errors.As(err, &exit) || exit.ExitCode() != 78 || !strings.Contains(string(out), c.cause) {
					t.Errorf("%s %q: %v, no %q in\n%s", place, c.refused, err, c.cause, out)
				}
			}
			for text, bad := range map[string]bool{c.taken: false, c.refused: true} {
				if c.parameter == "" {
					break
				}
				target := "http://" + peer + c.parameter + url.QueryEscape(text)
				request, err := http.NewRequest(http.MethodGet, target, nil)
				must(t, err)
				answer, err := clientFor(request).Do(request)
				must(t, err)
				must(t, answer.Body.Close())
				if (answer.StatusCode == http.StatusBadRequest) != bad {
					t.Errorf("%s%s: %s", c.parameter, text, answer.Status)
				}
			}
			if c.option != "" {
				taken := c.optionTaken
				if taken == "" {
					taken = c.taken
				}
				if out, code := lookupctl(t, nil, "--address", peer, "topics", c.option+"="+taken); code != 0 {
					t.Errorf("lookupctl %s=%s: exit code %d\n%s", c.option, taken, code, out)
				}
				if out, code := lookupctl(t, nil, "topics", c.option+"="+c.refused); code != 2 || !strings.Contains(out, c.cause) {
					t.Errorf("lookupctl %s=%s: exit code %d, no %q in\n%s", c.option, c.refused, code, c.cause, out)
				}
			}
		})
	}
}
