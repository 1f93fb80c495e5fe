package testutil

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Golden checks that the file at path contains exactly text. If it does not, the test fails with a diff and the command
// that updates the file. If update is set, Golden writes the file instead. Pass the value of the test's -update flag.
func Golden(t testing.TB, path, text string, update bool) {
	t.Helper()
	if update {
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Error(err)
		}
		return
	}
	stored, err := os.ReadFile(path)
	if err == nil && string(stored) == text {
		return
	}
	// The command runs all subtests, because one may depend on those before it.
	test, _, _ := strings.Cut(t.Name(), "/")
	t.Errorf("%s is out of date:\n%s\nIf the change is intended, run this at the root of the repository:\n"+
		"go test -C %s -run '^%s$' -update", fromRoot(t, path), Diff(path, text), fromRoot(t, "."), test)
}

// Diff returns the unified diff from the file at path to text, or the reason why there is none, for a failure message.
// It runs git, because every module that imports this package would have to require a library.
func Diff(path, text string) string {
	cmd := exec.Command("git", "diff", "--no-index", "--no-color", "--no-ext-diff", "-U3", "--", path, "-")
	cmd.Stdin = strings.NewReader(text)
	output, err := cmd.CombinedOutput()
	const inputsDiffer = 1
	if err != nil && cmd.ProcessState.ExitCode() != inputsDiffer {
		return fmt.Sprintf("%sgit diff has failed: %v", output, err)
	}
	if _, hunks, found := strings.Cut(string(output), "\n@@"); found {
		return "--- stored\n+++ generated\n@@" + hunks // This header is clearer than git's.
	}
	return string(output)
}

// Root returns the top directory of the repository that contains the working directory.
func Root() (string, error) {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "lookupd")); err == nil {
			return dir, nil
		}
	}
	return "", errors.Join(err, errors.New("the working directory is not in lookupd's repository"))
}

// fromRoot returns a path as it is written at the root of the repository.
func fromRoot(t testing.TB, path string) string {
	t.Helper()
	root, err := Root()
	if err != nil {
		t.Fatal(err)
	}
	absolute, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	relative, err := filepath.Rel(root, absolute)
	if err != nil {
		t.Fatal(err)
	}
	return relative
}
