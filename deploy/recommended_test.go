package deploy_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
)

const recommendedLink = "configuration.md#recommended-settings"

// These spell the only setting that a new cluster should weigh, in the syntax of each kind of file.
const (
	staleFlag      = "-on-no-quorum=stale"
	staleVariable  = "LOOKUPD_ON_NO_QUORUM=stale"
	staleHelmValue = "onNoQuorum=stale"
)

// All instructions for a new cluster name the setting, and link to the reasons for and against it.
func TestInstructionsNameTheSettingToWeigh(t *testing.T) {
	help, err := run(t, "", filepath.Join(bin, "lookupd"), "-h")
	must(t, err)
	example, _, _ := strings.Cut(help, "\nNetwork:\n")
	for _, place := range []struct{ name, text, setting string }{
		{"lookupd -h", example, staleFlag},
		{"install.md", read(t, "../docs/install.md"), staleVariable},
		{"install-other.md without a package", read(t, "../docs/install-other.md"), staleFlag},
		{"install-other.md for containers", read(t, "../docs/install-other.md"), staleVariable + " >>.env\n"},
		{"production.md", read(t, "../docs/production.md"), staleFlag},
		{"kubernetes.md", read(t, "../docs/kubernetes.md"), staleHelmValue},
		{"lookupd.toml", read(t, "../docs/lookupd.toml"), "\non_no_quorum = \"stale\""},
	} {
		wantSettingAndLink(t, place.name, place.text, place.setting)
	}
}

func TestDeploymentsSuggestNoOtherSetting(t *testing.T) {
	other := regexp.MustCompile(`(?i)(repair.?channels(=|: )"?true|wait.?for.?commit(=|: )never)`)
	for path, setting := range map[string]string{
		"package/postinst":                      staleVariable,
		chart + "/values.yaml":                  staleHelmValue,
		chart + "/templates/NOTES.txt":          staleHelmValue,
		"kubernetes/overlays/example/five.yaml": "\n  LOOKUPD_ON_NO_QUORUM: stale",
		// Compose reads the .env beside its own file.
		"../docker-compose.yml":          staleVariable + " >>.env\n",
		"../examples/docker-compose.yml": staleVariable + " >>examples/.env\n",
		"../examples/README.md":          staleVariable + " >>examples/.env\n",
	} {
		text := read(t, path)
		wantSettingAndLink(t, path, text, setting)
		if found := other.FindString(text); found != "" {
			t.Errorf("%s suggests %s", path, found)
		}
	}
}

func wantSettingAndLink(t *testing.T, name, text, setting string) {
	t.Helper()
	for _, want := range []string{setting, recommendedLink} {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q", name, want)
		}
	}
}

// Compose takes these settings from .env and has no values of its own, so an existing cluster keeps its settings.
func TestComposePassesSettingsThrough(t *testing.T) {
	var project struct {
		Services map[string]struct{ Environment map[string]*string }
	}
	must(t, json.Unmarshal([]byte(compose.output(t, "..", "-format", "json", "docker-compose.yml")), &project))
	for _, peer := range []string{"lookupd-a", "lookupd-b", "lookupd-c"} {
		for _, name := range []string{"ON_NO_QUORUM", "REPAIR_STARTING_NSQDS", "REPAIR_CHANNELS", "WAIT_FOR_COMMIT"} {
			if value, found := project.Services[peer].Environment["LOOKUPD_"+name]; !found || value != nil {
				t.Errorf("%s must list LOOKUPD_%s without a value", peer, name)
			}
		}
	}
}

// The documented Helm command turns the setting on. Without it, the setting is off and the notes name it.
func TestHelmLeavesTheSettingToTheOperator(t *testing.T) {
	values := strings.Fields(installValues.FindStringSubmatch(read(t, "../docs/kubernetes.md"))[1])
	install := []string{"install", "lookupd", chart, "--dry-run=client"}
	asDocumented := helm.output(t, "", slices.Concat(install, values)...)
	byDefault := helm.output(t, "", install...)
	if !strings.Contains(asDocumented, "- "+staleFlag+"\n") {
		t.Errorf("the documented command does not set %s", staleFlag)
	}
	for _, flag := range []string{"-on-no-quorum", "-repair-channels", "-wait-for-commit"} {
		if strings.Contains(byDefault, "- "+flag) {
			t.Errorf("the chart sets %s by default, which changes existing releases", flag)
		}
	}
	if !strings.Contains(byDefault, recommendedLink) || strings.Contains(asDocumented, recommendedLink) {
		t.Error("the notes must name the setting exactly if the operator has not chosen one")
	}
}

// TestEnvironmentOverridesTheSettingOfMakeDev replaces lookupctl with a script that prints the setting. TestREADME runs
// the real one.
func TestEnvironmentOverridesTheSettingOfMakeDev(t *testing.T) {
	const variable = "LOOKUPD_ON_NO_QUORUM"
	dir := t.TempDir()
	write(t, dir+"/Makefile", read(t, "../Makefile"))
	must(t, os.Mkdir(dir+"/bin", 0o755))
	must(t, testutil.WriteProgram(dir+"/bin/lookupctl", []byte("#!/bin/sh\necho $"+variable+"\n")))
	for value, want := range map[string]string{"": "stale", "error": "error"} {
		// With GO=true, make builds nothing.
		out, err := run(t, dir, "env", "-i", "PATH="+os.Getenv("PATH"), variable+"="+value,
			tool(t, "make"), "-s", "GO=true", "dev")
		if err != nil || out != want+"\n" {
			t.Errorf("with %s=%s, lookupctl gets %q (%v), want %q", variable, value, out, err, want)
		}
	}
}

// Every operator edits /etc/default/lookupd. If the package changes it too, even in a comment, dpkg asks which version
// to keep. An unattended upgrade then fails, and the wrong answer discards the cluster's settings.
func TestPackagedSettingsAreThoseOfEarlierReleases(t *testing.T) {
	const released = "bab74cdb5e8cc90c6a89a3d2cb7ec71a0455ccc40cde2385b515b2abdf5d347c"
	if got := fmt.Sprintf("%x", sha256.Sum256([]byte(read(t, "systemd/lookupd.default")))); got != released {
		t.Errorf("systemd/lookupd.default has the SHA-256 %s, want %s: put advice into package/postinst", got, released)
	}
}
