package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func writeModule(t *testing.T, public, internal string) string {
	t.Helper()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":          {Data: []byte("module m\ngo 1.26\n")},
		"p/p.go":          {Data: []byte("package p;" + public)},
		"user/user.go":    {Data: []byte(`package user; import "m/p"; var V p.T`)},
		"internal/q/q.go": {Data: []byte("package q;" + internal)},
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestIncompatibleChanges(t *testing.T) {
	const (
		typ   = "type T struct{ A int }; func (T) M() {};"
		fun   = "func F(T) {};"
		moved = `import "m/internal/q"; type T = q.T;` + fun
	)
	before := writeModule(t, typ+fun, "func Internal() {}")
	for _, test := range []struct{ name, public, internal, want string }{
		{"function added", typ + fun + "func G() {}", "", ""},
		{"function removed", typ, "", "./p.F: removed"},
		{"type moved", moved, typ, ""},
		{"moved type loses a field", moved, "type T struct{}; func (T) M() {}", "./p.T.A: removed"},
		{"moved type loses a method", moved, "type T struct{ A int }", "./p.T.M: removed"},
	} {
		t.Run(test.name, func(t *testing.T) {
			changes, err := incompatibleChanges(before, writeModule(t, test.public, test.internal))
			if got := strings.Join(changes, "\n"); err != nil || got != test.want {
				t.Errorf("got %q, %v; want %q", got, err, test.want)
			}
		})
	}
}
