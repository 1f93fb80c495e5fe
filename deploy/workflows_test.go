package deploy_test

import (
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

func TestWorkflows(t *testing.T) {
	files, err := filepath.Glob("../.github/workflows/*.yml")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	actionlint.output(t, "", files...)
}

// Given go.mod, setup-go would install exactly the oldest Go that can build lookupd, which lacks all later security
// fixes. Without check-latest, it would take any patch that the runner already has.
func TestCIUsesTheNewestPatchOfGo(t *testing.T) {
	type inputs struct {
		Version     string `json:"go-version"`
		CheckLatest bool   `json:"check-latest"`
	}
	type step struct {
		Uses string
		With inputs
	}
	minor := version.Lang(goVersionIn(t, "../go.mod", `(?m)^go (\S+)`))
	want := inputs{Version: strings.TrimPrefix(minor, "go"), CheckLatest: true}
	checked := 0
	for _, file := range glob(t, "../.github/workflows/*.yml") {
		var workflow struct {
			Jobs map[string]struct{ Steps []step }
		}
		must(t, yaml.Unmarshal([]byte(read(t, file)), &workflow))
		for name, job := range workflow.Jobs {
			for _, s := range job.Steps {
				if !strings.HasPrefix(s.Uses, "actions/setup-go@") {
					continue
				}
				checked++
				if s.With != want {
					t.Errorf("%s, job %s: setup-go has %+v, want %+v", file, name, s.With, want)
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no workflow uses setup-go")
	}
}

// Dependabot updates each Go module, except those whose versions are pinned on purpose.
func TestDependabotCoversModules(t *testing.T) {
	var config struct {
		Updates []struct{ Directories []string }
	}
	must(t, yaml.Unmarshal([]byte(read(t, "../.github/dependabot.yml")), &config))
	var updated []string
	for _, update := range config.Updates {
		updated = append(updated, update.Directories...)
	}
	var want []string
	for _, file := range checkoutFiles(t, "*go.mod") {
		dir := filepath.Dir("/" + file)
		isOldNSQ := strings.HasPrefix(dir, "/test/e2e/testdata/oldnsq/")
		if !isOldNSQ && dir != "/discovery" && dir != "/test/kubernetes/kube" {
			want = append(want, dir)
		}
	}
	slices.Sort(updated)
	slices.Sort(want)
	if !slices.Equal(updated, want) {
		t.Errorf("Dependabot updates %v, want %v", updated, want)
	}
}

// The release takes its notes from the section of CHANGELOG.md that has the version's name,
// and fails if there is none.
func TestReleaseNotes(t *testing.T) {
	type step struct{ Name, Run string }
	var workflow struct {
		Jobs struct{ Release struct{ Steps []step } }
	}
	if err := yaml.Unmarshal([]byte(read(t, "../.github/workflows/release.yml")), &workflow); err != nil {
		t.Fatal(err)
	}
	steps := workflow.Jobs.Release.Steps
	at := slices.IndexFunc(steps, func(s step) bool { return s.Name == "Take the notes from the changelog" })
	if at < 0 {
		t.Fatal("release.yml has no such step")
	}
	dir, temp := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "CHANGELOG.md"), []byte("# Changelog\n\n## 0.2.0 / 2027-01-01\nnew\n## 0.1.0\nfirst\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for tag, want := range map[string]string{"v0.2.0": "new\n", "v0.1.0": "first\n", "v0.3.0": ""} {
		cmd := exec.Command("bash", "-ec", steps[at].Run)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "GITHUB_REF_NAME="+tag, "RUNNER_TEMP="+temp)
		err := cmd.Run()
		if got := read(t, filepath.Join(temp, "notes.md")); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q %v, want %q", tag, got, err, want)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("the step makes the checkout dirty: %v, %v", files, err)
	}
}
