package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestFindsLinuxOnlyCallInDependency(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":  {Data: []byte("module m\ngo 1.26\n")},
		"main.go": {Data: []byte(`package main; import "m/p"; func main() { p.F() }`)},
		"p/p.go":  {Data: []byte(`package p; import "syscall"; func F() { syscall.Gettid() }`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := check(dir, "linux", "arm64", "."); err != nil {
		t.Errorf("linux: %v", err)
	}
	if err := check(dir, "darwin", "arm64", "."); err == nil || !strings.Contains(err.Error(), "syscall.Gettid") {
		t.Errorf("darwin: got %v, want an error that names syscall.Gettid", err)
	}
}
