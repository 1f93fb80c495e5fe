package e2e_test

import (
	"bytes"
	"context"
	"fmt"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
)

// documentedPrograms returns the sources of the complete programs in the README of package discovery, and of its
// examples as pkg.go.dev shows them, by name.
func documentedPrograms(t *testing.T) map[string]string {
	t.Helper()
	programs := map[string]string{}
	readme, err := os.ReadFile("../../discovery/README.md")
	must(t, err)
	for i, match := range regexp.MustCompile("(?s)```go\n(package main\n.*?)```").FindAllSubmatch(readme, -1) {
		programs[fmt.Sprint("README", i+1)] = string(match[1])
	}
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "../../discovery/example_test.go", nil, parser.ParseComments)
	must(t, err)
	for _, example := range doc.Examples(file) {
		if example.Output != "" { // The package's own tests run it.
			continue
		}
		if example.Play == nil {
			t.Fatalf("the example %s is no complete program", example.Name)
		}
		var source bytes.Buffer
		must(t, format.Node(&source, files, example.Play))
		programs[example.Name] = source.String()
	}
	return programs
}

// TestDiscoveryDocsWorkAsCopied runs those programs with two dozen nsqds. Only the address of lookupd is changed.
func TestDiscoveryDocsWorkAsCopied(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(1)
	var nsqds []*lab.NSQD
	for i := range 24 {
		nsqds = append(nsqds, w.listedNSQD(c, fmt.Sprint("nsqd-", i)))
	}
	programs := documentedPrograms(t)
	build := func(name string) string {
		t.Helper()
		source, found := programs[name]
		if !found {
			t.Fatalf("there is no program %s", name)
		}
		delete(programs, name)
		path, edit := filepath.Join(w.dir, name), overlay.Edit{
			File: "discovery/examples/copied/main.go",
			New:  strings.ReplaceAll(source, "127.0.0.1:4161", c.Peers[0].HTTPAddress()),
		}
		must(t, overlay.Go(t.Context(), "../..", "discovery", []overlay.Edit{edit},
			"build", "-trimpath", "-o", path, "./examples/copied"))
		return path
	}

	for name, output := range map[string]string{
		"README2": "", "Producer": "published\n", "Producer_PublishAsync": "published 100\n",
		"NewProducerWith": "published\n", "Producer_NSQDs": " ready <nil>\n",
	} {
		got, err := exec.CommandContext(within(t, patience), build(name)).Output()
		if err != nil || !strings.Contains(string(got), output) {
			t.Errorf("%s: %v, and the output %q, want %q", name, err, got, output)
		}
	}
	want := map[string]int{"one coffee\n": 2, "two teas\n": 1, "order ": 100}
	for _, name := range []string{"README1", "Connect"} {
		for _, d := range nsqds {
			must(t, d.Publish(t.Context(), "orders", name))
		}
		want[name+"\n"] = len(nsqds)
		runDocumentedConsumer(t, w, build(name), want)
		clear(want)
	}
	for name := range programs {
		t.Errorf("the program %s was not run", name)
	}
}

// runDocumentedConsumer runs a consumer until it has printed each text often enough, and then interrupts it. With a
// MaxInFlight of 1, that would take several times as long as the test waits.
func runDocumentedConsumer(t *testing.T, w *world, path string, want map[string]int) {
	t.Helper()
	p := w.NewProcess(supervisor.Spec{Name: filepath.Base(path), Path: path, Log: path + ".log"})
	must(t, p.Start())
	eventually(t, func(context.Context) error {
		output, err := os.ReadFile(p.LogPath())
		for text, count := range want {
			if got := strings.Count(string(output), text); got < count {
				return fmt.Errorf("%s has printed %q %d times, want %d", p.Name(), text, got, count)
			}
		}
		return err
	})
	must(t, p.Signal(syscall.SIGINT))
	eventually(t, func(context.Context) error {
		if p.Running() {
			return fmt.Errorf("%s is still running", p.Name())
		}
		return nil
	})
}
