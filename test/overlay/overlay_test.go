package overlay

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestApply(t *testing.T) {
	const source = "func a() { b() }\nfunc b() { b() }\n"
	for name, test := range map[string]struct {
		source string
		edit   Edit
		want   string // "" for ErrNoPlace
	}{
		"replaces": {source, Edit{Old: "func a()", New: "func c()"}, strings.Replace(source, "a()", "c()", 1)},
		"inserts":  {source, Edit{Old: "func b() {", New: "$0 a(); "}, "func a() { b() }\nfunc b() { a();  b() }\n"},
		"adds":     {"", Edit{New: "package c"}, "package c"},
		"gone":     {source, Edit{Old: "func c()", New: "func d()"}, ""},
		"twice":    {source, Edit{Old: "{ b() }", New: "{}"}, ""},
		"is there": {source, Edit{New: "package c"}, ""},
	} {
		test.edit.File = "store/a.go"
		got, err := test.edit.apply(test.source)
		if got != test.want || (err != nil) != (test.want == "") {
			t.Errorf("%s: %q %v", name, got, err)
		}
		if err != nil && (!errors.Is(err, ErrNoPlace) || !strings.Contains(err.Error(), "store/a.go") || !strings.Contains(err.Error(), test.edit.Old)) {
			t.Errorf("%s: the error says too little: %v", name, err)
		}
	}
}

func TestRename(t *testing.T) {
	const source = `package a
const first, limit = 1, 2
func run() { const local = limit; run() }
func (*T) run() {}
func (u U) run() {}
`
	dir := t.TempDir()
	path := filepath.Join(dir, "b.go")
	for file, text := range map[string]string{"a_test.go": "package a_test; func run() {}", "b.go": source} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	edited := map[string]string{}
	for _, name := range []string{"U.run", "limit", "run", "T.run"} {
		if err := rename(edited, dir, name); err != nil {
			t.Fatal(err)
		}
	}
	const want = `package a
const first, limitOriginal = 1, 2
func runOriginal() { const local = limit; run() }
func (*T) runOriginal() {}
func (u U) runOriginal() {}
`
	if len(edited) != 1 || edited[path] != want {
		t.Errorf("got %q, want only %s", edited, want)
	}
	for _, name := range []string{"local", "V.run"} {
		if err := rename(map[string]string{}, dir, name); !errors.Is(err, ErrNoPlace) {
			t.Errorf("%s: got %v, want ErrNoPlace", name, err)
		}
	}
}
