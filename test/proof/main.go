package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/store/raftlog"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
	"github.com/lookupd/lookupd/test/proof/fault"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// verb is a subcommand.
type verb struct {
	name, help string
	run        func(ctx context.Context, args []string) error
}

func verbs() []verb {
	return []verb{
		{"mixed", "rounds of clients and faults, with every answer checked", mixed},
		{"round", "one such round, in this process", oneRound},
		{"powercuts", "cut the power of peers' disks and look for acknowledged changes", powerCuts},
		{"corruption", "damage files of peers that are down, and start them", corruption},
		{"disks", "make the disks of running peers fail", failingDisks},
		{"paused", "stop leaders with lookups in their sockets and look for old answers", pausedLeader},
		{"returns", "have nsqds leave and return, with all topics, with fewer, and as other ones", returningNSQDs},
		{"orphans", "have nsqds withdraw names while a peer is dead, restarted or replaced", orphans},
		{"reverts", "return disks to snapshots, copy and move them, and look for two histories", reverts},
		{"docker", "pause, cut off, kill and move containers", docker},
		{"bugs", "plant each known bug and see that the proof finds it", bugs},
		{"ci", "all parts except docker and bugs, in the sizes for every change", ci},
		{"votes", "write votes until killed, for bugs", writeVotes},
		{"judge", "judge again what a round left in its directory", judge},
	}
}

func main() {
	raftlog.CheckIfAsked()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(os.Stderr, "%s%v\n", errorPrefix, err)
		os.Exit(1)
	}
}

// errorPrefix begins the line in which a verb says why it failed, the last of
// what it prints.
const errorPrefix = "proof: "

func run(ctx context.Context, args []string) error {
	if len(args) > 0 {
		for _, v := range verbs() {
			if v.name == args[0] {
				return v.run(ctx, args[1:])
			}
		}
	}
	fmt.Println("proof tries to break lookupd's promises. It needs Go; root, namespaces, loop devices and strace for some faults.")
	fmt.Println()
	for _, v := range verbs() {
		fmt.Printf("  proof %-12s %s\n", v.name, v.help)
	}
	fmt.Println("\n-help after a verb lists its flags.")
	if len(args) > 0 {
		return fmt.Errorf("there is no verb %q", args[0])
	}
	return nil
}

// harness is what all verbs need.
type harness struct {
	ctx     context.Context
	root    string // of the repository
	self    string // this program
	dir     string // for everything that runs
	keep    bool   // the directory stays
	network bool   // rounds can have networks of their own
	group   *supervisor.Group
	seed    uint64
}

func newHarness(ctx context.Context, seed uint64) (*harness, error) {
	root, err := lab.Root()
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "lookupd-proof-")
	if err != nil {
		return nil, err
	}
	fmt.Printf("seed %d, in %s\n", seed, dir)
	return &harness{
		ctx: ctx, root: root, self: self, dir: dir,
		network: lab.Missing() == nil, group: supervisor.NewGroup(), seed: seed,
	}, nil
}

func (h *harness) close() {
	if err := h.group.KillAll(); err != nil {
		fmt.Fprintln(os.Stderr, "proof:", err)
	}
	if !h.keep {
		_ = os.RemoveAll(h.dir)
	}
}

// build makes a lookupd with the edits and a wall clock that can be set. Without edits, it makes the program that
// releases ship.
func (h *harness) build(name string, edits ...overlay.Edit) (string, error) {
	p := lab.Program{Name: name, Package: "./cmd/lookupd"}
	if len(edits) == 0 {
		p.Flags = []string{"-ldflags=-s -w"}
	} else {
		p = fault.WithClock(p, edits...)
	}
	return lab.Build(h.ctx, h.dir, p)
}

// oldBinaryUsage describes the flag -old-binary.
const oldBinaryUsage = "`path` of the latest release with the witness"

// buildRelease builds the latest release with the witness. The path is empty if the repository lacks its commit.
func (h *harness) buildRelease() (path string, err error) {
	edits, err := witness.ReleaseEdits(h.ctx, lab.LatestRelease)
	if err != nil {
		return "", notRun("peers of release "+lab.LatestRelease, err)
	}
	return lab.Build(h.ctx, h.dir, fault.WithClock(lab.Release(lab.LatestRelease, "lookupd"), edits...))
}

// verdict summarizes a run that ended with err. A run that stopped early is never "ok".
func verdict(violations []string, err error) string {
	switch {
	case len(violations) > 0:
		return fmt.Sprintf("%d violations", len(violations))
	case err != nil:
		return "incomplete"
	}
	return "ok"
}

// failed returns an error that lists the violations of a run, or nil if there are none.
func failed(kind string, violations []string) error {
	if len(violations) == 0 {
		return nil
	}
	return fmt.Errorf("%s: %d violations\n  %s", kind, len(violations), strings.Join(violations, "\n  "))
}
