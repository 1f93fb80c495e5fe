package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/overlay"
	"github.com/lookupd/lookupd/test/proof/disk"
	"github.com/lookupd/lookupd/test/proof/fault"
)

// bug is a planted one, and what is to find it. A hunt is tried at most tries
// times; it returns what it found.
type bug struct {
	number int
	what   string
	// edits plant the bug. They must change nothing unless the condition $BUG holds; see plant.
	edits []overlay.Edit
	tries int
	hunt  func(p *hunter, seed uint64) (found []string, err error)
	// symptom is a regular expression. Only a violation that matches it counts as catching the bug.
	symptom string
	// needs returns why the hunt cannot be made on this machine, or nil; nil: it always can.
	needs func() error
}

// hunter has what a hunt needs.
type hunter struct {
	*harness
	bug    bug
	binary string
}

func bugList() []bug {
	const most = 10 // Runs are short, and the first one usually catches the bug.
	round := func(plan mixedPlan, faults ...string) func(*hunter, uint64) ([]string, error) {
		return func(p *hunter, seed uint64) ([]string, error) {
			plan.binary, plan.kinds, plan.failFast = p.binary, strings.Join(faults, ";"), true
			result, _, err := p.round(plan, seed, 3)
			if err != nil {
				return nil, err
			}
			return result.Violations(), nil
		}
	}
	const none, soon = "none", 3 * time.Second
	// A peer that hangs or exits is found without much traffic, and the wait for a hung peer takes a minute.
	lightLoad := mixedPlan{each: 8 * time.Second, pause: 200 * time.Millisecond}
	return []bug{
		{
			number: 1, what: "a follower reads without a read index",
			edits: []overlay.Edit{{
				File: "cluster/read.go", Old: "index, err := r.index.get(ctx)\n",
				New: `index, err := uint64(0), error(nil)
			if leader := r.leader.Leader(); $BUG && leader != "" && leader != r.index.self.id.Name() {
				index, _ = r.fsm.Applied()
			} else {
				index, err = r.index.get(ctx)
			}
			`,
			}},
			tries: most, hunt: round(mixedPlan{each: 4 * time.Second}, none),
		},
		{
			// VerifyLeader counts answers to requests that were sent before the readers came.
			number: 2, what: "VerifyLeader in place of the term check",
			edits: []overlay.Edit{{
				File: "cluster/readindex.go", Old: "confirm(ctx context.Context, term uint64) error {",
				New: "$0 if $BUG { return r.raft.VerifyLeader().Error() }",
			}},
			tries: most, hunt: (*hunter).stopLeaders,
		},
		{
			number: 3, what: "OK before the commit",
			edits: []overlay.Edit{{
				File: "session/connection.go", Old: "case !serving:", New: "case $BUG: return nil; $0",
			}},
			tries: most, hunt: round(mixedPlan{each: 4 * time.Second}, none),
		},
		{
			number: 4, what: "a raft log that is not synced",
			edits: []overlay.Edit{{File: "store/raftlog/log.go", Old: "raftboltdb.Options{", New: "$0NoSync: $BUG, "}},
			tries: 2, hunt: (*hunter).cutPower, needs: disk.Missing,
		},
		{
			number: 5, what: "a REGISTER for a session that is not open",
			edits: []overlay.Edit{{
				File: "store/declare.go", Old: "if c.find(sessions, id) < 0 {",
				New: "if c.find(sessions, id) < 0 && !$BUG {",
			}},
			tries: most, hunt: round(mixedPlan{each: 12 * time.Second, inactive: soon},
				"isolate follower", "isolate leader"),
		},
		{
			// Raft's counts what is queued for the state.
			number: 6, what: "raft's applied index for the state's",
			edits: []overlay.Edit{{File: "cluster/read.go", Old: "return r.fsm.WaitApplied(ctx, index)", New: `
			if $BUG {
				for r.index.raft.AppliedIndex() < index && ctx.Err() == nil {
					periodic.Sleep(ctx, time.Millisecond)
				}
				return ctx.Err()
			}
			$0`}},
			tries: most, hunt: round(mixedPlan{each: 4 * time.Second}, none),
		},
		{
			number: 7, what: "a snapshot that forgets channels without a producer",
			edits: []overlay.Edit{{
				File: "fsm/snapshot.go", Old: "old, oldPath := f.state.Swap(state), f.path",
				New: `if $BUG {
				err = state.Update(func(c *store.Change) error {
					for _, topic := range c.Topics() {
						for _, channel := range c.Channels(topic) {
							if !c.IsOffered(topic, channel) {
								c.DeleteChannel(topic, channel)
							}
						}
					}
					return nil
				})
				if err != nil {
					return err
				}
			}
			$0`,
			}},
			tries: most, hunt: round(mixedPlan{each: 10 * time.Second}, "kill follower", "kill all"),
		},
		{
			number: 8, what: "a failed sync that is ignored",
			edits: []overlay.Edit{{
				File: "store/raftlog/log.go", Old: `g.fatal(fmt.Errorf("%s: %w", what, err))`,
				New: "if $BUG { err = nil } else { $0 }",
			}},
			tries: 2, hunt: (*hunter).failSyncs, needs: disk.MissingStrace,
		},
		{
			number: 9, what: "a command whose effect depends on the clock of the peer that applies it",
			edits: []overlay.Edit{
				{File: "store/declare.go", Old: "import (", New: `$0 "time";`},
				{
					File: "store/declare.go", Old: "c.declaring = p",
					New: `if $BUG && time.Now().Nanosecond() < 4_000_000 { channel = "" }; $0`,
				},
			},
			tries: most, hunt: round(mixedPlan{each: 4 * time.Second}, none),
		},
		{
			number: 10, what: "an unknown outcome sent again under a new number",
			edits: []overlay.Edit{{File: "cluster/propose.go", Old: "p.leader.sleep(ctx, backoff)", New: `$0
				if $BUG && maybeLogged {
					b.Number, maybeLogged = b.Number+1, false
				}`}},
			tries: most, hunt: round(mixedPlan{each: 12 * time.Second},
				"kill leader, start at once", "pause leader", "isolate leader"),
		},
		{
			// hashicorp/raft #661: a term beside the candidate of the vote before.
			number: 11, what: "a vote and its term written in two steps",
			edits: []overlay.Edit{{File: "store/raftlog/stable.go", Old: "l.voteTerm = value", New: `$0
				if $BUG && p.VoteTerm > 0 {
					p.VoteTerm = value
				}`}},
			tries: most, hunt: (*hunter).killVoters,
		},
		{
			number: 12, what: "an empty log accepted with an old identity",
			edits: []overlay.Edit{
				{
					File: "store/datadir/verify.go", Old: "found, err := d.checkLog()",
					New: "$0; if $BUG && errors.Is(err, ErrLogMissing) { err = nil }",
				},
				{
					File: "store/datadir/verify.go", Old: "next := snapshot.Index + 1",
					New: "if $BUG && log.Empty() { return nil }; $0",
				},
			},
			tries: 2, hunt: (*hunter).damageFiles,
		},
		{
			number: 13, what: "a change that was answered E_UNAVAILABLE forgotten",
			edits: []overlay.Edit{{
				File: "session/connection.go", Old: "err := c.respondLocked(b, serving, registerTimeout)",
				New: "$0; if $BUG && !serving && err == ErrUnavailable { c.declared.remove(name) }",
			}},
			tries: most, hunt: round(mixedPlan{each: 12 * time.Second, topics: 400},
				"kill leader", "isolate leader", "kill majority"),
		},
		{
			number: 14, what: "a change of which nobody who waits is told",
			edits: []overlay.Edit{{
				File: "httpapi/internal/longpoll/notifier.go",
				Old:  "if filter.matches(e) {", New: "if filter.matches(e) && (!$BUG || e.Index%2 == 0) {",
			}},
			tries: most, hunt: round(mixedPlan{each: 4 * time.Second}, none),
		},
		{
			number: 15, what: "a log that keeps what an installed snapshot has replaced",
			edits: []overlay.Edit{
				{File: "store/raftlog/log.go", Old: "IsMonotonic() bool { return true", New: "$0 && !$BUG"},
				{
					File: "store/datadir/verify.go", Old: "return damaged, log.RemoveReplaced(newest)",
					New: "if $BUG { return damaged, nil }; $0",
				},
			},
			tries: most, hunt: round(mixedPlan{each: 10 * time.Second},
				"snapshot over entries that were never committed"),
		},
		{
			number: 16, what: "a log that waits for its reader",
			edits: []overlay.Edit{{
				File: "internal/logring/output.go", Old: "size := int64(len(line))",
				New: `if $BUG {
					if _, err := o.to.Write(line); err == nil {
						return len(line), nil
					}
				}
				$0`,
			}},
			tries: most, hunt: round(lightLoad, "the reader of a log stalls"),
		},
		{
			number: 17, what: "a process that ends with the reader of its log",
			edits: []overlay.Edit{{
				File: "cmd/lookupd/main.go", Old: "signal.Ignore(syscall.SIGPIPE)",
				New: "if !$BUG { $0 }",
			}},
			tries: most, hunt: round(lightLoad, "the reader of a log ends"),
		},
		{
			number: 18, what: "a stuck leader that keeps its followers",
			edits: []overlay.Edit{
				{File: "cluster/watchdog.go", Old: "w.silence(stuck || diskFull)", New: "if !$BUG { $0 }"},
			},
			tries: most, hunt: (*hunter).hangRegistry, needs: disk.MissingStrace,
		},
		{
			number: 19, what: "a new process that inherits the topics of the previous one",
			edits: []overlay.Edit{{
				File: "store/processes.go", Old: "p.startTime < next.startTime", New: "$0 && !$BUG",
			}},
			tries: 2, hunt: (*hunter).returnNSQDs, symptom: "has restarted-",
		},
		{
			number: 20, what: "a sweep that removes nothing",
			edits: []overlay.Edit{{
				File: "fsm/command.go", Old: "return c.Release(",
				New: "if $BUG { return registry.ResultUnchanged }; $0",
			}},
			tries: 2, hunt: (*hunter).returnNSQDs, symptom: "has returned-",
		},
		{
			number: 22, what: "an orphan that is closed although no other peer knows its nsqd",
			edits: []overlay.Edit{
				{File: "cluster/orphans/superseded.go", Old: "if outdated || ", New: "$0$BUG && len(live) == 0 || "},
			},
			tries: 2, hunt: (*hunter).losePeers, symptom: "a live nsqd has vanished",
		},
		{
			number: 23, what: "a fallback response without the stale header",
			edits: []overlay.Edit{
				{
					File: "httpapi/fallback.go", Old: "info.Index, _ = state.Applied()",
					New: "$0; if $BUG { info.Stale = false }",
				},
			},
			tries: most, hunt: round(mixedPlan{each: 10 * time.Second, staleMode: true}, "kill majority"),
		},
		{
			number: 24, what: "a late REGISTER that undoes a delete",
			edits: []overlay.Edit{
				{
					File: "store/deletions.go", Old: "recordDeletion(name Name) {",
					New: `$0 if $BUG && name.Channel != "" { return };`,
				},
				{File: "fsm/command.go", Old: "w.UnlessDeletedAfter = &c.After", New: "if !$BUG { $0 }"},
			},
			tries: most, hunt: round(mixedPlan{each: 4 * time.Second}, none), symptom: "undoes",
		},
		{
			number: 25, what: "a repair that skips the unpause",
			edits: []overlay.Edit{{
				File: "internal/repair/attempt.go", Old: "if !a.maybePaused {",
				New: "if $BUG { a.maybePaused = false }; $0",
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "unpaused: lookupd has left",
		},
		{
			number: 26, what: "a short read round without a majority",
			edits: []overlay.Edit{{
				File: "cluster/readindex.go", Old: "isQuorum(r.raft.voters(), r.self.id, follower)",
				New: "($BUG || $0)",
			}},
			tries: most, hunt: (*hunter).stopMinorities, symptom: "a stopped peer answered",
		},
		{
			number: 27, what: "a repair that unpauses before it creates the last channel",
			edits: []overlay.Edit{{
				File: "internal/repair/attempt.go", Old: "err = a.NSQDs.CreateChannel(",
				New: "if $BUG && len(missing) > 1 && name == missing[len(missing)-1] { _ = a.unpause(ctx) }; $0",
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "delivered: .* misses the message",
		},
		{
			number: 28, what: "a cached lookup that outlives a change of a registration",
			edits: []overlay.Edit{{
				File: "store/versions.go", Old: "rest[0] == producerTag", New: "$0 && !($BUG && overwritten)",
			}},
			tries: most, hunt: round(mixedPlan{each: 4 * time.Second}, none),
		},
		{
			number: 29, what: "a watch that drops one change",
			edits: []overlay.Edit{
				{File: "httpapi/watch_stream.go", Old: "type watchStream struct {", New: "$0 changes int;"},
				{
					File: "httpapi/watch_stream.go",
					Old:  "s.broadcastLocked(encodeEvent(api.WatchEventChange, change))",
					New:  "s.changes++; if !$BUG || s.changes != 5 { $0 }",
				},
			},
			tries: 1, hunt: (*hunter).compareWatches, symptom: "differs from a lookup",
		},
		{
			number: 30, what: "a repair that hides an nsqd which consumers may know already",
			edits: []overlay.Edit{{
				File: "store/repairs.go", Old: "repair.Index, repair.NSQD = c.meta.Index,",
				New: "if $BUG { repair.Hidden = true }; $0",
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "hidden: .* that nobody waits for",
		},
		{
			number: 31, what: "an intent to pause that outlives the unpause",
			edits: []overlay.Edit{{
				File: "store/repairs.go", Old: "case hasBegun(repair):", New: "case $BUG: c.putRepair(repair); $0",
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "intent: the registry has the intents",
		},
		{
			number: 32, what: "an intent to pause that stays at the old address of an nsqd",
			edits: []overlay.Edit{{
				File: "store/repairs.go", Old: "c.adoptPause(repair, c.bareSince(at), step.To)",
				New: "$0; if $BUG { break }",
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "intent: the registry has the intents",
		},
		{
			number: 33, what: "a missing channel that is no longer reported once its repair has failed",
			edits: []overlay.Edit{{
				File: "store/wanted.go", Old: "if _, open := v.gap(at); !open {",
				New: `if g, open := v.gap(at); !open || $BUG && g.failure != "" {`,
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "reported: ",
		},
		{
			number: 34, what: "a repair through the first address that responds",
			edits: []overlay.Edit{{
				File: "internal/nsqapi/locate.go", Old: "found, err := l.find(ctx, search{Query: q, policy: p,",
				New: "if $BUG { f, err := l.find(ctx, search{Query: Query{NSQD: q.NSQD}, policy: p}); " +
					"return f.Target, err }; $0",
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "identified: |settled: |starting: |reported: ",
		},
		{
			number: 35, what: "a clone that ends the sessions of the original",
			edits: []overlay.Edit{{File: "session/rivals.go", Old: "if len(others) == 0", New: "$0 || $BUG"}},
			tries: 1, hunt: (*hunter).simulate, symptom: "registered: ",
		},
		{
			number: 36, what: "a reconnect that counts as a restart",
			edits: []overlay.Edit{{
				File: "internal/repair/attempt.go", Old: "return a.task.MayResume", New: "$0 && !$BUG",
			}},
			tries: 1, hunt: (*hunter).simulate, symptom: "spread: .* newer than its topic",
		},
		{
			number: 37, what: "a read round that counts non-voters",
			edits: []overlay.Edit{{
				File: "cluster/readindex.go", Old: "voters := r.raft.voters()",
				New: "$0; if $BUG { voters = r.raft.members() }",
			}},
			tries: most, needs: lab.Missing, symptom: "the isolated peer . served a read",
			hunt: func(p *hunter, seed uint64) ([]string, error) {
				isolate := round(mixedPlan{each: time.Second}, fault.IsolateWithNonVoters)
				return isolate(p, seed*nonVoterPeriod+nonVoterRemainder)
			},
		},
	}
}

// bugs plants each bug and hunts it.
func bugs(ctx context.Context, args []string) error {
	fs := flag.NewFlagSet("bugs", flag.ContinueOnError)
	only := fs.String("only", "", "`numbers` of the bugs, with commas; empty: all")
	seed := fs.Uint64("seed", rand.Uint64N(1<<32), "`number` that all that is random comes from")
	parallel := fs.Int("parallel", 3, "`number` of bugs that are hunted at once")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if *parallel < 1 {
		return errors.New("-parallel must be at least 1")
	}
	h, err := newHarness(ctx, *seed)
	if err != nil {
		return err
	}
	defer h.close()
	skipped := 0
	var missed, runs []int
	var failures []error
	var selected []bug
	for _, b := range bugList() {
		if *only != "" && !slices.Contains(strings.Split(*only, ","), strconv.Itoa(b.number)) {
			continue
		}
		if b.needs != nil {
			if why := b.needs(); why != nil {
				skipped++
				if err := notRun(b.name(), why); err != nil {
					return err
				}
				continue
			}
		}
		selected = append(selected, b)
	}
	binary, err := h.build("lookupd", dormantBugs()...)
	if err != nil {
		return err
	}
	caughtAt, errs := make([]int, len(selected)), make([]error, len(selected))
	forEach(len(selected), *parallel, func(i int) { caughtAt[i], errs[i] = h.hunt(selected[i], binary) })
	for i, b := range selected {
		tries, err := caughtAt[i], errs[i]
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", b.name(), err))
		}
		if tries == 0 {
			missed = append(missed, b.number)
			continue
		}
		runs = append(runs, tries)
	}
	fmt.Printf("%d of %d planted bugs caught, runs to catch each: %v\n", len(runs), len(runs)+len(missed), runs)
	if len(runs)+len(missed)+skipped == 0 {
		failures = append(failures, fmt.Errorf("no bug has a number of %q: give for example -only 3,11", *only))
	}
	if len(missed) > 0 {
		failures = append(failures, fmt.Errorf("planted bugs that nothing found: %v", missed))
	}
	return errors.Join(failures...)
}

func (b bug) name() string { return fmt.Sprintf("S%d, %s", b.number, b.what) }

// hunt activates the bug in the lookupd at dormant, and returns at which try it was found, 0 if it was not.
func (h *harness) hunt(b bug, dormant string) (int, error) {
	binary := filepath.Join(h.dir, b.program())
	if err := os.Link(dormant, binary); err != nil {
		return 0, err
	}
	began := time.Now()
	var errs []error // a bug may also break what looks for it
	for try := 1; try <= b.tries && h.ctx.Err() == nil; try++ {
		p := &hunter{harness: h, bug: b, binary: binary}
		found, err := b.hunt(p, h.seed+uint64(100*b.number+try))
		if err != nil {
			fmt.Printf("%s: run %d broke: %.300v\n", b.name(), try, err)
			errs = append(errs, err)
		}
		if i := slices.IndexFunc(found, regexp.MustCompile(b.symptom).MatchString); i >= 0 {
			fmt.Printf("%s: caught in run %d after %v: %.300s\n",
				b.name(), try, time.Since(began).Round(time.Second), found[i])
			return try, nil
		}
		if len(found) > 0 {
			fmt.Printf("%s: run %d found something else: %.300s\n", b.name(), try, found[0])
		}
	}
	fmt.Printf("%s: NOT CAUGHT in %d runs, %v\n", b.name(), b.tries, time.Since(began).Round(time.Second))
	return 0, errors.Join(errs...)
}

// stopLeaders makes trials with leaders that are stopped.
func (p *hunter) stopLeaders(seed uint64) (found []string, err error) {
	const trials = 20
	part := &part{harness: p.harness, kind: "paused leader", binary: p.binary}
	r, err := part.pauseTrials(3, fault.PauseTrials, trials, seed)
	return staleLookups(r), err
}

// stopMinorities makes trials in which a follower is stopped with its leader.
func (p *hunter) stopMinorities(seed uint64) ([]string, error) {
	const trials = 10
	part := &part{harness: p.harness, kind: "paused leader", binary: p.binary}
	r, err := part.pauseTrials(5, fault.MinorityTrials, trials, seed)
	return staleLookups(r), err
}

// returnNSQDs has nsqds leave and return.
func (p *hunter) returnNSQDs(seed uint64) ([]string, error) {
	const trials = 4
	part := &part{harness: p.harness, binary: p.binary}
	r, err := part.returnTrials(trials, seed)
	var found []string
	for _, example := range r.Examples {
		found = append(found, example.Error())
	}
	return found, err
}

// losePeers has nsqds withdraw names while a peer is dead or restarted.
func (p *hunter) losePeers(seed uint64) ([]string, error) {
	part := &part{harness: p.harness, binary: p.binary}
	_, found, err := part.orphanTrials(2, seed, fault.Plan{})
	return found, err
}

func (p *hunter) cutPower(seed uint64) ([]string, error) {
	args := []string{"powercuts", "-first", "-n", "12", "-binary", p.binary, "-seed", strconv.FormatUint(seed, 10)}
	return p.expectFailure(args, "(power of") // a change lost, or a peer that does not come back
}

func (p *hunter) damageFiles(seed uint64) ([]string, error) {
	args := []string{"corruption", "-first", "-n", "60", "-binary", p.binary, "-seed", strconv.FormatUint(seed, 10)}
	return p.expectFailure(args, "promise broken")
}

// failSyncs makes syncs fail: the peer must stop, and be whole when it is started.
func (p *hunter) failSyncs(seed uint64) ([]string, error) {
	args := []string{
		"disks", "-first", "-n", "1", "-only", "fsync: EIO",
		"-binary", p.binary, "-seed", strconv.FormatUint(seed, 10),
	}
	return p.expectFailure(args, "promise broken")
}

// hangRegistry makes a write to the leader's registry hang.
func (p *hunter) hangRegistry(seed uint64) ([]string, error) {
	args := []string{
		"disks", "-first", "-n", "1", "-only", "leader's write",
		"-binary", p.binary, "-seed", strconv.FormatUint(seed, 10),
	}
	return p.expectFailure(args, "promise broken")
}

// killVoters kills a process that writes votes, again and again, and looks for
// one whose term and candidate were parted.
func (p *hunter) killVoters(seed uint64) ([]string, error) {
	return p.votes(filepath.Join(p.dir, "votes-"+strconv.FormatUint(seed, 10)), p.bug)
}
