package e2e_test

import (
	"context"
	"flag"
	"log"
	"os"
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
)

var (
	raceDaemon = flag.Bool("race-daemon", false, "build lookupd with the race detector")
	// The tests that read seedFlag must be part of test-seeds in the Makefile, which gives them fresh seeds at night.
	seedFlag = flag.Uint64("seed", testutil.DefaultSeed, "seed of the random tests; 0 draws a fresh one for each")
)

// binaries are the programs that the short suite of make test runs. Other tests build what else they need.
var binaries struct{ lookupd, nsqd, nsqadmin string }

const (
	hangsEnv     = "LOOKUPD_HANGS"
	differsEnv   = "LOOKUPD_DIFFERS"
	newerVersion = "9.0.0"
)

func TestMain(m *testing.M) {
	flag.Parse()
	lab.ResetEnvironment()
	build := func(p lab.Program) string {
		path, err := lab.Build(context.Background(), "", p)
		if err != nil {
			log.Fatal(err)
		}
		return path
	}
	binaries.lookupd = build(ownCommand("lookupd"))
	binaries.nsqd, binaries.nsqadmin = build(lab.NSQCommand("nsqd")), build(lab.NSQCommand("nsqadmin"))
	if !testing.Short() {
		// Many tests first run these while a deadline is running, or inside a network of their own.
		build(ownCommand("lookupctl"))
		build(lab.NSQCommand("nsqlookupd"))
	}
	os.Exit(m.Run())
}

// ownCommand is lab.Command, with the race detector if -race-daemon is set.
func ownCommand(name string) lab.Program {
	p := lab.Command(name)
	if *raceDaemon {
		p.Flags = []string{"-race"}
	}
	return p
}

func lookupctlPath(t testing.TB) string { return lab.MustBuild(t, ownCommand("lookupctl")) }

func nsqlookupdPath(t testing.TB) string { return lab.MustBuild(t, lab.NSQCommand("nsqlookupd")) }

// searchPath returns a value for PATH that has lookupctl and binaries first.
func searchPath(t testing.TB) string {
	return filepath.Dir(lookupctlPath(t)) + string(os.PathListSeparator) + os.Getenv("PATH")
}

// newerLookupd builds a lookupd that calls itself newerVersion.
func newerLookupd(t testing.TB) string { return lab.MustBuild(t, newerProgram("newer")) }

func newerProgram(variant string, edits ...overlay.Edit) lab.Program {
	p := ownCommand("lookupd")
	p.Name, p.Edits = variant+"/lookupd", edits
	p.Flags = append(p.Flags, "-ldflags=-X github.com/lookupd/lookupd/cmd/internal/build.Version="+newerVersion)
	return p
}

// slowLookupd builds a lookupd that takes two seconds for each entry. With hangsEnv, it instead hangs in an entry while
// the file exists whose name is that value followed by its process ID. With differsEnv, its state hashes are wrong.
func slowLookupd(t testing.TB) string {
	p := lab.Command("lookupd")
	p.Name = "slow/lookupd"
	p.Edits = []overlay.Edit{addedFile(t, "slow", "fsm", "New", "FSM.HashMarks", "maxTransactionWork")}
	return lab.MustBuild(t, p)
}

// addedFile adds testdata/<variant>/<pkg>.go to a package of the product, where it replaces the named declarations.
// This suite edits the product in no other way, so that it does not depend on the text inside functions.
func addedFile(t testing.TB, variant, pkg string, replaces ...string) overlay.Edit {
	t.Helper()
	source, err := os.ReadFile(filepath.Join("testdata", variant, pkg+".go"))
	if err != nil {
		t.Fatal(err)
	}
	return overlay.Edit{File: pkg + "/overlay_" + variant + ".go", New: string(source), Replaces: replaces}
}
