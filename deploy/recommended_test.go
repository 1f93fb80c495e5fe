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

// recommended returns the flags under "Recommended settings" in the manual, with their values.
func recommended(t *testing.T) map[string]string {
	t.Helper()
	_, section, _ := strings.Cut(read(t, "../docs/configuration.md"), "\n## Recommended settings\n")
	section, _, _ = strings.Cut(section, "\n## ")
	flags := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `-([a-z=-]+)` \\|").FindAllStringSubmatch(section, -1) {
		name, value, hasValue := strings.Cut(row[1], "=")
		if !hasValue {
			value = "true"
		}
		flags[name] = value
	}
	if len(flags) == 0 {
		t.Fatal("docs/configuration.md recommends no flags")
	}
	return flags
}

// A spelling writes the setting of a flag in the syntax of one kind of file.
type spelling func(flag, value string) string

func asFlag(flag, value string) string { return strings.TrimSuffix("-"+flag+"="+value, "=true") }

func asVariable(flag, value string) string { return variableName(flag) + "=" + value }

// intoEnvFile spells a setting as the command that adds it to a file. Compose reads the .env beside its own file.
func intoEnvFile(path string) spelling {
	return func(flag, value string) string { return "echo " + asVariable(flag, value) + " >>" + path + "\n" }
}

func asKey(flag, value string) string {
	if value != "true" {
		value = `"` + value + `"`
	}
	return "\n" + strings.ReplaceAll(flag, "-", "_") + " = " + value
}

func asConfigMapEntry(flag, value string) string {
	if value == "true" {
		value = `"true"`
	}
	return "\n  " + variableName(flag) + ": " + value
}

func asHelmValue(flag, value string) string {
	capitalize := func(match string) string { return strings.ToUpper(match[1:]) }
	return regexp.MustCompile(`-.`).ReplaceAllStringFunc(flag, capitalize) + "=" + value
}

func variableName(flag string) string {
	return "LOOKUPD_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// All instructions for a new cluster have the recommended settings, and link to their reasons and exceptions.
func TestInstructionsHaveRecommendedSettings(t *testing.T) {
	help, err := run(t, "", filepath.Join(bin, "lookupd"), "-h")
	must(t, err)
	example, _, _ := strings.Cut(help, "\nNetwork:\n")
	for _, place := range []struct {
		name, text string
		spell      spelling
	}{
		{"lookupd -h", example, asFlag},
		{"install.md", read(t, "../docs/install.md"), asVariable},
		{"install-other.md without a package", read(t, "../docs/install-other.md"), asFlag},
		{"install-other.md for containers", read(t, "../docs/install-other.md"), intoEnvFile(".env")},
		{"production.md", read(t, "../docs/production.md"), asFlag},
		{"kubernetes.md", read(t, "../docs/kubernetes.md"), asHelmValue},
		{"lookupd.toml", read(t, "../docs/lookupd.toml"), asKey},
		{"the package's postinst", read(t, "package/postinst"), asVariable},
		{"values.yaml", read(t, chart+"/values.yaml"), asHelmValue},
		{"NOTES.txt", read(t, chart+"/templates/NOTES.txt"), asHelmValue},
		{"the example overlay", read(t, "kubernetes/overlays/example/five.yaml"), asConfigMapEntry},
		{"docker-compose.yml", read(t, "../docker-compose.yml"), intoEnvFile(".env")},
		{"examples/docker-compose.yml", read(t, "../examples/docker-compose.yml"), intoEnvFile("examples/.env")},
		{"examples/README.md", read(t, "../examples/README.md"), intoEnvFile("examples/.env")},
	} {
		want := []string{recommendedLink}
		for flag, value := range recommended(t) {
			want = append(want, place.spell(flag, value))
		}
		for _, text := range want {
			if !strings.Contains(place.text, text) {
				t.Errorf("%s lacks %q", place.name, text)
			}
		}
	}
}

// Compose takes the recommended settings from .env and has no values of its own, so an existing cluster keeps its
// settings.
func TestComposePassesRecommendedSettingsThrough(t *testing.T) {
	var project struct {
		Services map[string]struct{ Environment map[string]*string }
	}
	must(t, json.Unmarshal([]byte(compose.output(t, "..", "-format", "json", "docker-compose.yml")), &project))
	for _, peer := range []string{"lookupd-a", "lookupd-b", "lookupd-c"} {
		for flag := range recommended(t) {
			if value, found := project.Services[peer].Environment[variableName(flag)]; !found || value != nil {
				t.Errorf("%s must list %s without a value", peer, variableName(flag))
			}
		}
	}
}

// The documented Helm command turns the recommended settings on. Without it they are off, and the notes suggest them.
func TestHelmInstallsRecommendedSettings(t *testing.T) {
	values := strings.Fields(installValues.FindStringSubmatch(read(t, "../docs/kubernetes.md"))[1])
	install := []string{"install", "lookupd", chart, "--dry-run=client"}
	asDocumented := helm.output(t, "", slices.Concat(install, values)...)
	byDefault := helm.output(t, "", install...)
	for flag, value := range recommended(t) {
		if !strings.Contains(asDocumented, "- "+asFlag(flag, value)+"\n") {
			t.Errorf("the documented command does not set %s", asFlag(flag, value))
		}
		if strings.Contains(byDefault, "- -"+flag) {
			t.Errorf("the chart sets -%s by default, which changes existing releases", flag)
		}
	}
	if !strings.Contains(byDefault, recommendedLink) || strings.Contains(asDocumented, recommendedLink) {
		t.Error("the notes must recommend the settings exactly if they are off")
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
	for value, want := range map[string]string{"": recommended(t)["on-no-quorum"], "error": "error"} {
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
