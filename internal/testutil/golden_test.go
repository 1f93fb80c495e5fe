package testutil

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// failureRecorder is a test that collects its errors instead of failing.
type failureRecorder struct {
	testing.TB
	message string
}

func (r *failureRecorder) Errorf(format string, args ...any) {
	r.message += fmt.Sprintf(format, args...)
}

func TestGoldenReportsTheChangedLinesAndTheCommand(t *testing.T) {
	path := filepath.Join(t.TempDir(), "golden.txt")
	start := "a distant line\n" + strings.Repeat("context\n", 10)
	Golden(t, path, start+"old\n", true)
	Golden(t, path, start+"old\n", false)

	recorder := &failureRecorder{TB: t}
	Golden(recorder, path, start+"new\n", false)
	command := "\ngo test -C internal/testutil -run '^" + t.Name() + "$' -update"
	for _, want := range []string{"golden.txt", "\n-old\n+new\n", command} {
		if !strings.Contains(recorder.message, want) {
			t.Errorf("the message lacks %q:\n%s", want, recorder.message)
		}
	}
	if strings.Contains(recorder.message, "a distant line") {
		t.Errorf("the message has the whole file:\n%s", recorder.message)
	}
}

func TestGoldenFailsWithoutItsFile(t *testing.T) {
	recorder := &failureRecorder{TB: t}
	Golden(recorder, filepath.Join(t.TempDir(), "missing.txt"), "", false)
	if !strings.Contains(recorder.message, "-update") {
		t.Errorf("got %q, want the command that creates the file", recorder.message)
	}
}
