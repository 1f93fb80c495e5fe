package output

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSaveFileKeepsTheBackupOfAnotherCluster(t *testing.T) {
	t.Parallel()
	a, b := strings.Repeat("a", 32), strings.Repeat("b", 32)
	// backup returns the header of a snapshot, and a text in place of its rows.
	backup := func(format, cluster, rows string) string {
		return "lookupd\n\x00\x00\x00" + format + "\x050.5.4\x00\x20" + cluster + strings.Repeat("\x00", 32) + rows
	}
	a1, a2, b1, newer := backup("\x01", a, "1"), backup("\x01", a, "2"), backup("\x01", b, "1"), backup("\x63", a, "")
	for name, test := range map[string]struct {
		saved []string
		kept  map[string]string // The keys are what is appended to the file's name.
	}{
		"the same cluster":        {saved: []string{a1, a2}},
		"a newer format":          {saved: []string{a1, newer, newer}},
		"no backup":               {saved: []string{"", "notes", a1}},
		"another cluster":         {[]string{a1, b1, b1}, map[string]string{".cluster-" + a: a1}},
		"a header that is broken": {[]string{a1[:20], a2}, map[string]string{".cluster-unknown": a1[:20]}},
		"two clusters in turn": {
			[]string{a1, b1, a2, b1},
			map[string]string{".cluster-" + a: a1, ".cluster-" + b: b1, ".cluster-" + a + ".2": a2},
		},
	} {
		path := filepath.Join(t.TempDir(), "day-1")
		var notes strings.Builder
		p := &Printer{Yes: true, Streams: Streams{Err: &notes}}
		for _, content := range test.saved {
			must(t, p.SaveFile(t.Context(), path, func(w io.Writer) error {
				_, err := io.WriteString(w, content)
				return err
			}))
		}
		got, want := map[string]string{}, map[string]string{"": test.saved[len(test.saved)-1]}
		maps.Copy(want, test.kept)
		files, err := filepath.Glob(path + "*")
		must(t, err)
		for _, file := range files {
			content, err := os.ReadFile(file)
			must(t, err)
			got[strings.TrimPrefix(file, path)] = string(content)
		}
		if !maps.Equal(got, want) || strings.Count(notes.String(), "Kept") != len(test.kept) {
			t.Errorf("%s: the files are %q, and the notes %q", name, got, notes.String())
		}
	}
}
