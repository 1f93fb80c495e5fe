package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/test/lab"
)

// defaultSeed is fixed, so that a rare, old fault does not fail an unrelated change.
const defaultSeed = 8

// stage is a list of parts, longest first, of which several run at once.
type stage struct {
	parallel int
	parts    []string
}

// stages are the parts of ci, in the sizes that fit into every change. Most parts spend their time waiting for
// elections and timeouts. Mixed rounds have the machine to themselves, because they fail if they get too little done.
// So do reverts, in which peers must hear from each other before an election timeout.
var stages = []stage{
	{1, []string{"mixed -rounds 8 -round 15s -parallel 2", "mixed -shipped -rounds 2 -round 15s -parallel 2"}},
	{8, []string{
		// The power cuts and the corruption trials are split in two, so that they do not outlast the other parts.
		"corruption -n 34", "corruption -n 34", "powercuts -n 20", "powercuts -n 20",
		"orphans -n 3", "paused -n 20", "disks -only EIO", "returns -n 24",
	}},
	{1, []string{"reverts -n 11"}},
}

// runsShipped reports whether a part runs the unmodified program. The others need the witness or early snapshots.
func runsShipped(args []string) bool {
	return slices.Contains([]string{"orphans", "paused", "returns"}, args[0]) || slices.Contains(args, "-shipped")
}

// forEach calls do for 0 to n-1 in order, with at most parallel calls at once, and waits for them.
func forEach(n, parallel int, do func(i int)) {
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, parallel)
	for i := range n {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			do(i)
		})
	}
	wg.Wait()
}

// programs are the executables that the parts of ci share.
type programs struct {
	shipped, instrumented, lookupctl string
	old                              string // old is the latest release with the witness, or empty.
}

func (h *harness) buildPrograms() (p programs, err error) {
	if p.shipped, err = h.build("lookupd-shipped"); err != nil {
		return p, err
	}
	// This is the program that the hunts of proof bugs run, so the parts also show that no bug is active by mistake.
	// TestEditsFit has compiled it already.
	if p.instrumented, err = h.build("lookupd", dormantBugs()...); err != nil {
		return p, err
	}
	if p.lookupctl, err = lab.Build(h.ctx, h.dir, lab.Command("lookupctl")); err != nil {
		return p, err
	}
	p.old, err = h.buildRelease()
	return p, err
}

// flags returns the flags that give a part its executables, so that it builds nothing.
func (p programs) flags(args []string) []string {
	binary := p.instrumented
	if runsShipped(args) {
		binary = p.shipped
	}
	flags := []string{"-binary", binary}
	if args[0] == "mixed" || args[0] == "reverts" {
		flags = append(flags, "-lookupctl", p.lookupctl)
	}
	mixesReleases := args[0] == "mixed" && !runsShipped(args)
	if mixesReleases || args[0] == "orphans" || args[0] == "reverts" {
		flags = append(flags, "-old-binary", p.old)
	}
	return flags
}

// ci runs the stages, each part in a process of its own. A part that fails does not keep the others from running.
func ci(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("ci", flag.ContinueOnError)
	seed := fs.Uint64("seed", defaultSeed, "`number` that all that is random comes from; 0: draw one")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if *seed == 0 {
		*seed = 1 + rand.Uint64N(1<<32)
	}
	h, err := newHarness(ctx, *seed)
	if err != nil {
		return err
	}
	defer h.close()
	began := time.Now()
	built, err := h.buildPrograms()
	if err != nil {
		return err
	}
	type result struct {
		part, out string
		err       error
	}
	results := make(chan result)
	go func() {
		defer close(results)
		for _, s := range stages {
			forEach(len(s.parts), s.parallel, func(i int) {
				own := *seed + uint64(i) // Parts with the same arguments must not repeat each other.
				args := append(strings.Fields(s.parts[i]), fmt.Sprint("-seed=", own))
				out, err := h.runSelf(append(args, built.flags(args)...))
				results <- result{s.parts[i], out, err}
			})
		}
	}()
	var failures []error
	var missing []string
	for r := range results {
		if r.err != nil {
			failures = append(failures, fmt.Errorf("proof %s: %w: %s", r.part, r.err, saidLast(r.out)))
		}
		for line := range strings.SplitSeq(r.out, "\n") {
			if strings.HasPrefix(line, "NOT RUN") {
				missing = append(missing, line)
			}
		}
	}
	fmt.Printf("the proof with seed %d took %v\n", *seed, time.Since(began).Round(time.Second))
	for _, line := range missing {
		fmt.Println(line)
	}
	if len(missing) > 0 {
		fmt.Printf("%d parts NOT RUN; LOOKUPD_FAULTS=require makes that a failure\n", len(missing))
	}
	return errors.Join(failures...)
}

// runSelf runs a verb in a process of its own and returns what it printed. Lines
// of verbs that run side by side do not mix.
func (h *harness) runSelf(words []string) (string, error) {
	fmt.Printf("== proof %s\n", strings.Join(words, " "))
	began := time.Now()
	var out bytes.Buffer
	whole := &wholeLines{verb: words[0]}
	both := io.MultiWriter(whole, &out)
	args := append([]string{h.self}, words...)
	// With its own loopback interface, a part cannot take the port of another part's killed peer. Mixed rounds
	// create their own networks.
	if h.network && words[0] != "mixed" {
		args = append([]string{"unshare", "--net", "sh", "-c", `ip link set lo up && exec "$0" "$@"`}, args...)
	}
	cmd := exec.CommandContext(h.ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = both, both // the same one, so that one goroutine writes
	err := cmd.Run()
	whole.flush()
	if state := cmd.ProcessState; state != nil {
		fmt.Printf("== proof %s took %v, and %v of CPU time\n",
			words[0], time.Since(began).Round(time.Second), (state.UserTime() + state.SystemTime()).Round(time.Second))
	}
	return out.String(), err
}

// saidLast returns what a verb said when it failed. Of a long run often the end
// alone is kept, so the reason has to stand there.
func saidLast(out string) string {
	lines := strings.Split(strings.TrimSpace(out), "\n")
	const most = 20
	for i := len(lines) - 1; i >= 0; i-- {
		if reason, found := strings.CutPrefix(lines[i], errorPrefix); found {
			lines[i] = reason
			lines = lines[i:min(len(lines), i+most)]
			return strings.Join(lines, "\n")
		}
	}
	for i, line := range lines { // it crashed: the reason comes first
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
			return strings.Join(lines[i:min(len(lines), i+most)], "\n")
		}
	}
	return strings.Join(lines[max(0, len(lines)-most):], "\n")
}

// wholeLines writes lines to the standard output, each behind the verb.
type wholeLines struct {
	verb string
	rest []byte
}

func (w *wholeLines) Write(b []byte) (int, error) {
	w.rest = append(w.rest, b...)
	for {
		line, rest, found := bytes.Cut(w.rest, []byte{'\n'})
		if !found {
			return len(b), nil
		}
		fmt.Printf("%s: %s\n", w.verb, line)
		w.rest = bytes.Clone(rest)
	}
}

func (w *wholeLines) flush() {
	if len(w.rest) > 0 {
		_, _ = w.Write([]byte{'\n'}) // never fails
	}
}

// expectFailure runs a verb and returns the lines in which it says what is wrong.
func (p *hunter) expectFailure(words []string, saying string) ([]string, error) {
	out, err := p.runSelf(words)
	if err == nil {
		return nil, nil
	}
	var found []string
	for line := range strings.SplitSeq(out, "\n") {
		if strings.Contains(line, saying) {
			found = append(found, line)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("failed, but not of the bug: %w", err)
	}
	return found, nil
}
