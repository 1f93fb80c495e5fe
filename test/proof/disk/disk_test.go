package disk_test

import (
	"flag"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/disk"
	"github.com/lookupd/lookupd/test/proof/witness"
)

var (
	lookupdFlag = flag.String("lookupd", "", "executable to test, built by the tests if empty")
	cutsFlag    = flag.Int("cuts", 4, "power cuts")
	trialsFlag  = flag.Int("trials", 16, "corruption trials")
	shotsFlag   = flag.Int("snapshots", 0, "snapshots of each peer before the corruption trials, half a minute each")
	onlyFlag    = flag.String("only", "", "part of the names of the disk failures to try")
	stopFlag    = flag.Bool("stop", false, "end at the first broken promise")
	seedFlag    = flag.Uint64("seed", 0, "seed, 0 for a random one")
	verbose     = flag.Bool("log", false, "log each trial")
)

// entered says why there are no mounts for tests, nil if there are; set before
// any test runs.
var entered error

func TestMain(m *testing.M) {
	flag.Parse()
	entered = disk.Enter()
	lab.ResetEnvironment()
	os.Exit(m.Run())
}

func logger() *slog.Logger {
	if *verbose {
		return slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	return slog.New(slog.DiscardHandler)
}

// lookupd returns the executable under test, which is built from p unless -lookupd names one.
func lookupd(t *testing.T, p lab.Program) string {
	t.Helper()
	if entered != nil {
		testutil.SkipMissing(t, entered.Error())
	}
	if *lookupdFlag != "" {
		return *lookupdFlag
	}
	return lab.MustBuild(t, p)
}

func TestPowerCuts(t *testing.T) {
	cfg := disk.DefaultPowerCutConfig()
	cfg.Lookupd, cfg.Dir, cfg.Log = lookupd(t, lab.Command("lookupd")), t.TempDir(), logger()
	cfg.Cuts, cfg.SnapshotCuts, cfg.Seed = *cutsFlag, *cutsFlag/20, *seedFlag
	cfg.StopAtFirst = *stopFlag
	report, err := disk.PowerCuts(t.Context(), cfg)
	t.Logf("%+v", *report)
	if err != nil {
		t.Fatal(err)
	}
	if err := report.Failed(); err != nil {
		t.Error(err)
	}
	if report.Cuts != cfg.Cuts || report.Acknowledged == 0 {
		t.Errorf("tested too little: %+v", *report)
	}
}

func TestCorruptions(t *testing.T) {
	cfg := disk.DefaultCorruptionConfig()
	cfg.Lookupd, cfg.Dir, cfg.Log = lookupd(t, lab.Command("lookupd")), t.TempDir(), logger()
	cfg.Snapshots = *shotsFlag
	cfg.Trials, cfg.Seed, cfg.StopAtFirst = *trialsFlag, *seedFlag, *stopFlag
	report, err := disk.Corruptions(t.Context(), cfg)
	for kind, count := range report.ByKind {
		t.Logf("%s: %+v", kind, *count)
	}
	t.Logf("%+v", *report)
	if err != nil {
		t.Fatal(err)
	}
	if err := report.Failed(); err != nil {
		t.Error(err)
	}
	if sum := report.Total(); sum.Found == 0 || sum.Harmless == 0 || report.Changes == 0 {
		t.Errorf("tested too little: %+v", *report)
	}
}

func TestFailures(t *testing.T) {
	traced := lab.Program{Name: "witness/lookupd", Package: "./cmd/lookupd", Edits: witness.Edits}
	cfg := disk.DefaultFailureConfig()
	cfg.Lookupd, cfg.Dir, cfg.Log = lookupd(t, traced), t.TempDir(), logger()
	cfg.Seed, cfg.Only, cfg.StopAtFirst = *seedFlag, *onlyFlag, *stopFlag
	report, err := disk.Failures(t.Context(), cfg)
	for _, line := range append(report.Evidence, report.Lacking...) {
		t.Log(line)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := report.Failed(); err != nil {
		t.Error(err)
	}
	if len(report.ByKind) == 0 || report.Acknowledged == 0 {
		t.Errorf("tested too little: %+v", *report)
	}
	if len(report.Lacking) > 0 {
		testutil.SkipMissing(t, strings.Join(report.Lacking, "; "))
	}
}

func TestFailuresRejectsUnknownFault(t *testing.T) {
	cfg := disk.DefaultFailureConfig()
	cfg.Lookupd, cfg.Dir, cfg.Only = "lookupd", t.TempDir(), "EOI"
	if _, err := disk.Failures(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), `"EOI"`) {
		t.Errorf("got %v, want an error that names the fault", err)
	}
}
