package fault

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/check"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// revertProducers is the number of simulated nsqds. Each connects to every peer, and all have the same topic.
const revertProducers = 4

// extent says which disks a scenario reverts.
type extent int

const (
	noDisk extent = iota
	minorityOfDisks
	majorityOfDisks
	allDisks
)

// scenario is what happens once the snapshots are taken and the cluster has gone beyond them.
type scenario struct {
	name    string
	reverts extent
	withOld bool // withOld is set if the outcome is defined with peers of the latest release.
	run     func(*reverter, context.Context) error
}

// The number of scenarios is coprime to the other divisors in PlanRevert, so consecutive seeds give every combination.
var scenarios = []scenario{
	{"kills and restarts", noDisk, true, (*reverter).inAnyOrder},
	{"copy beside the original", noDisk, false, (*reverter).startCopy},
	{"move", noDisk, true, (*reverter).move},
	{"minority, the others running", minorityOfDisks, true, (*reverter).besideRunning},
	{"minority, any order", minorityOfDisks, true, (*reverter).inAnyOrder},
	{"majority, the others running", majorityOfDisks, true, (*reverter).besideRunning},
	{"majority, the others first", majorityOfDisks, true, (*reverter).intactFirst},
	{"majority, any order", majorityOfDisks, true, (*reverter).inAnyOrder},
	{"majority goes on alone", majorityOfDisks, true, (*reverter).alone},
	{"two histories without a quorum", majorityOfDisks, false, (*reverter).stalemate},
	{"all", allDisks, false, (*reverter).inAnyOrder},
}

// RevertPlan is a trial in which disks go back in time or are copied.
type RevertPlan struct {
	Seed     uint64
	Scenario string
	Voters   int
	Old      bool // Old is set if some peers run the latest release.

	scenario scenario
}

// PlanRevert returns the trial that belongs to a seed.
func PlanRevert(seed uint64) RevertPlan {
	s := scenarios[seed%uint64(len(scenarios))]
	p := RevertPlan{Seed: seed, Scenario: s.name, Voters: 3, Old: s.withOld && seed%4 == 2, scenario: s}
	if seed%3 == 0 {
		p.Voters = 5
	}
	return p
}

// Run runs the trial on a new cluster. It uses the executables and the directory of base, and both releases must have
// the witness. The record is worth judging even after an error, which is ErrViolation if the cluster got stuck.
func (p RevertPlan) Run(ctx context.Context, g *supervisor.Group, base Plan) (*check.RevertTrial, error) {
	r := &reverter{
		scenario: p.scenario, configs: map[string]supervisor.PeerConfig{}, up: map[*supervisor.Peer]bool{},
		trial: check.RevertTrial{Intact: map[string][]string{}},
	}
	random := rand.New(rand.NewPCG(p.Seed, 1))
	quorum := p.Voters/2 + 1
	counts := [...]int{0, 1 + random.IntN(quorum-1), quorum + random.IntN(p.Voters-quorum), p.Voters}
	reverted := counts[p.scenario.reverts]
	// The first peers are reverted. In a majority, only they may be old, so that the intact ones are protected.
	var old []int
	switch {
	case p.Old && p.scenario.reverts == majorityOfDisks:
		old = random.Perm(reverted)[:1+random.IntN(reverted)]
	case p.Old:
		reverted, old = min(reverted, 1), random.Perm(p.Voters)[:1+random.IntN(p.Voters-1)]
	}
	base.Peers, base.Rand = p.Voters, random
	if random.IntN(2) == 0 {
		base.Env = []string{witness.EnvSnapshots + "=10,5,200ms"} // Peers that lag are sent a Raft snapshot.
	}
	base.Configure = func(c *supervisor.PeerConfig) {
		if slices.Contains(old, len(r.configs)) {
			c.Path, r.old = base.OldLookupd, append(r.old, c.Name)
		}
		r.configs[c.Name] = *c
	}
	var err error
	if r.Target, err = NewTarget(g, base); err != nil {
		return &r.trial, err
	}
	r.reverted, r.intact = slices.Clone(r.Cluster.Peers[:reverted]), slices.Clone(r.Cluster.Peers[reverted:])
	if p.scenario.reverts == majorityOfDisks {
		r.trial.Exempt, r.trial.MayPart = r.old, p.Old
	}
	r.Log("reverting [%s], old peers %v, environment %v", names(r.reverted), r.old, base.Env)
	return &r.trial, r.run(ctx)
}

// reverter runs one trial.
type reverter struct {
	*Target
	scenario         scenario
	configs          map[string]supervisor.PeerConfig
	old              []string
	reverted, intact []*supervisor.Peer
	// twin is a second process with a peer's name, at other ports. Only copies and moves start it.
	original, twin *supervisor.Peer
	up             map[*supervisor.Peer]bool // up has the peers that should be running.

	mu    sync.Mutex // mu guards stage, trial.Writes and trial.Reads against the readers.
	stage check.Stage
	trial check.RevertTrial
}

func (r *reverter) run(ctx context.Context) (err error) {
	ports, err := testutil.FreePeerPorts(1)
	if err != nil {
		return err
	}
	r.original = r.Cluster.Peers[r.Rand.IntN(len(r.Cluster.Peers))]
	cfg := r.configs[r.original.Name()]
	cfg.Dir, cfg.Ports, cfg.Reader = filepath.Join(r.Dir, "twin"), ports[0], nil
	r.twin = r.Group.NewPeer(cfg)
	all := &supervisor.Cluster{Peers: append(slices.Clone(r.Cluster.Peers), r.twin)}
	load, err := supervisor.StartLoad(all.TCPAddresses(), revertProducers, time.Second)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var readers sync.WaitGroup
	defer func() {
		cancel()
		readers.Wait()
		err = errors.Join(err, r.kill(all.Peers...), load.Close())
	}()
	for _, p := range all.Peers {
		readers.Go(func() {
			for hold(ctx, 100*time.Millisecond) == nil {
				_ = r.read(ctx, p) // Most peers are down or without a leader at times.
			}
		})
	}
	for _, step := range []func(*reverter, context.Context) error{
		(*reverter).form, (*reverter).takeSnapshots, r.scenario.run, (*reverter).write, (*reverter).repair,
	} {
		if err := step(r, ctx); err != nil {
			return err
		}
	}
	return nil
}

func (r *reverter) form(ctx context.Context) error {
	if err := errors.Join(r.start(ctx, false, r.Cluster.Peers...), r.write(ctx)); err != nil {
		return err
	}
	return r.waitProducers(ctx)
}

// takeSnapshots copies the disks at one moment or one after another, and lets the cluster go beyond the copies.
func (r *reverter) takeSnapshots(ctx context.Context) error {
	peers := everyPeer(r.Target, nil, nil)
	atOnce := []int{len(peers), len(peers)/2 + 1}[r.Rand.IntN(2)]
	for i, group := range slices.Collect(slices.Chunk(peers, atOnce)) {
		if i > 0 {
			r.enter(check.BetweenSnapshots)
			if err := r.write(ctx); err != nil {
				return err
			}
		}
		if err := r.snapshot(ctx, group...); err != nil {
			return err
		}
	}
	r.enter(check.AfterSnapshots)
	// A restart uses up an epoch and often a term, which reverted peers could use again. Old peers do reuse the epoch.
	again := slices.DeleteFunc(peers[:r.Rand.IntN(len(peers)+1)], func(p *supervisor.Peer) bool {
		return slices.Contains(r.old, p.Name())
	})
	if err := errors.Join(r.kill(again...), r.start(ctx, false, again...)); err != nil {
		return err
	}
	return r.write(ctx)
}

func (r *reverter) inAnyOrder(ctx context.Context) error {
	r.trial.MayPart = len(r.reverted) >= r.quorum()
	return errors.Join(r.revert(r.Cluster.Peers), r.start(ctx, r.Rand.IntN(2) == 0, r.Cluster.Peers...))
}

func (r *reverter) intactFirst(ctx context.Context) error {
	return errors.Join(r.revert(r.Cluster.Peers), r.startIntactFirst(ctx))
}

func (r *reverter) startIntactFirst(ctx context.Context) error {
	if err := r.start(ctx, false, r.intact...); err != nil {
		return err
	}
	for _, p := range r.intact {
		err := r.await(ctx, func(ctx context.Context) error { _, err := statusOf(ctx, p); return err })
		if err != nil {
			return err
		}
	}
	return errors.Join(hold(ctx, time.Second), r.start(ctx, r.Rand.IntN(2) == 0, r.reverted...))
}

func (r *reverter) besideRunning(ctx context.Context) error {
	r.trial.Witnessed = true
	if err := errors.Join(r.revert(r.reverted), r.start(ctx, r.Rand.IntN(2) == 0, r.reverted...)); err != nil {
		return err
	}
	if _, err := r.settle(ctx); err != nil || len(r.Cluster.Running()) >= r.quorum() {
		return err
	}
	// Too many were refused for a reset to help. After a restart, nobody remembers having seen them further.
	return errors.Join(r.kill(r.Cluster.Peers...), r.startIntactFirst(ctx))
}

// part lets the reverted majority acknowledge writes while the others are down.
func (r *reverter) part(ctx context.Context) error {
	r.trial.MayPart = true
	if err := errors.Join(r.revert(r.Cluster.Peers), r.start(ctx, r.Rand.IntN(2) == 0, r.reverted...)); err != nil {
		return err
	}
	return r.write(ctx)
}

func (r *reverter) alone(ctx context.Context) error {
	if err := r.part(ctx); err != nil {
		return err
	}
	return r.start(ctx, r.Rand.IntN(2) == 0, r.intact...)
}

// stalemate runs a majority of the voters in which neither history has a quorum, and then starts the rest.
func (r *reverter) stalemate(ctx context.Context) error {
	if err := r.part(ctx); err != nil {
		return err
	}
	second := r.Cluster.Running()
	if err := r.kill(second...); err != nil {
		return err
	}
	r.enter(check.Stalemate)
	some := r.quorum() - 1
	err := errors.Join(r.start(ctx, false, slices.Concat(r.intact, second[:some])...), hold(ctx, electionsTime))
	r.enter(check.Reverted)
	return errors.Join(err, r.start(ctx, false, second[some:]...))
}

// electionsTime is long enough for a few elections.
const electionsTime = 5 * time.Second

// startCopy starts a copy of a running peer's disk, which is up to date in most trials.
func (r *reverter) startCopy(ctx context.Context) error {
	if r.Rand.IntN(4) > 0 {
		// The log keeps growing until the nsqds have returned to the peers that were restarted.
		if err := errors.Join(hold(ctx, 2*time.Second), r.snapshot(ctx, r.original)); err != nil {
			return err
		}
	}
	r.trial.Copy = r.label(r.twin)
	r.enter(check.Reverted)
	err := errors.Join(copyDisk(snapshotPath(r.original), r.twin.DataPath()), r.start(ctx, false, r.twin))
	if err != nil {
		return err
	}
	return r.await(ctx, func(context.Context) error {
		if r.twin.Running() {
			return fmt.Errorf("the copy of %s has not exited", r.original.Name())
		}
		return nil
	})
}

func (r *reverter) move(ctx context.Context) error {
	if err := errors.Join(r.kill(r.original), copyDisk(r.original.DataPath(), r.twin.DataPath())); err != nil {
		return err
	}
	r.Cluster.Peers = append(without(r.Cluster.Peers, r.original), r.twin)
	r.intact = r.Cluster.Peers
	r.enter(check.Reverted)
	return r.start(ctx, false, r.twin)
}

// repair reads the intact disks, restarts the peers that serve, and lets the others join them after a reset.
func (r *reverter) repair(ctx context.Context) error {
	serving, err := r.settle(ctx)
	if err := errors.Join(err, r.kill(r.Cluster.Peers...)); err != nil {
		return err
	}
	for _, p := range r.intact {
		topics, err := r.topicsOnDisk(ctx, p)
		if err != nil {
			return err
		}
		r.trial.Intact[r.label(p)] = topics
	}
	r.enter(check.Repaired)
	if err := errors.Join(r.start(ctx, false, serving...), r.write(ctx)); err != nil {
		return err
	}
	for _, p := range without(r.Cluster.Peers, serving...) {
		r.Log("resetting %s", r.label(p))
		if _, err := r.lookupctl(ctx, p.HTTPAddress(), "reset", p.DataPath()); err != nil {
			return err
		}
		if err := errors.Join(r.start(ctx, false, p), r.write(ctx)); err != nil {
			return err
		}
	}
	return r.waitProducers(ctx)
}

// write creates topics through each peer that serves, and returns once all of them have served all topics.
func (r *reverter) write(ctx context.Context) error {
	serving, err := r.settle(ctx)
	if err != nil {
		return err
	}
	if len(serving) < r.quorum() {
		return fmt.Errorf("%w: only [%s] are left", ErrViolation, names(serving))
	}
	each := 1 + r.Rand.IntN(8)
	for _, p := range slices.Repeat(serving, each) {
		topic := fmt.Sprintf("stage%d-%s-%d", r.stage, p.Name(), len(r.trial.Writes))
		err := r.await(ctx, func(ctx context.Context) error {
			_, err := lab.Request(ctx, http.MethodPost, p.URL("/topic/create?topic="+topic), "")
			if err == nil {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.trial.Writes = append(r.trial.Writes, check.RevertWrite{Topic: topic, Stage: r.stage})
			} else if p.Running() { // An exit is for the judge.
				return err
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	_, err = r.settle(ctx)
	return err
}

// settle waits until each running peer serves, or too few are left, and returns those that serve. Beside a reverted
// majority with old peers, an intact peer need neither serve nor exit.
func (r *reverter) settle(ctx context.Context) (serving []*supervisor.Peer, err error) {
	began := time.Now()
	err = r.await(ctx, func(ctx context.Context) (failure error) {
		serving = nil
		for _, p := range r.Cluster.Running() {
			err := r.read(ctx, p)
			excused := len(r.trial.Exempt) > 0 && r.stage == check.Reverted && slices.Contains(r.intact, p)
			if err == nil {
				serving = append(serving, p)
			} else if !excused || time.Since(began) < electionsTime {
				failure = errors.Join(failure, fmt.Errorf("%s neither serves nor exits: %w", r.label(p), err))
			}
		}
		if len(r.Cluster.Running()) < r.quorum() {
			return nil
		}
		return failure
	})
	return serving, err
}

// read records a linearizable response of a peer.
func (r *reverter) read(ctx context.Context, p *supervisor.Peer) error {
	if !p.Running() {
		return supervisor.ErrNotRunning
	}
	r.mu.Lock()
	read := check.RevertRead{Peer: r.label(p), Stage: r.stage, Writes: len(r.trial.Writes)}
	r.mu.Unlock()
	var body struct{ Topics []string }
	if err := p.GetJSON(ctx, "/topics?consistency=linearizable", &body); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if read.Topics = body.Topics; read.Stage == r.stage {
		r.trial.Reads = append(r.trial.Reads, read)
	}
	return nil
}

// waitProducers waits until every running peer lists all simulated nsqds.
func (r *reverter) waitProducers(ctx context.Context) error {
	return r.await(ctx, func(ctx context.Context) error {
		for _, p := range r.Cluster.Running() {
			var body struct{ Producers []struct{} }
			if err := p.GetJSON(ctx, "/lookup?topic="+supervisor.LoadTopic(0), &body); err != nil {
				return err
			}
			if len(body.Producers) != revertProducers {
				return fmt.Errorf("%s lists %d of %d nsqds", r.label(p), len(body.Producers), revertProducers)
			}
		}
		return nil
	})
}

// await polls a condition. It is a violation if that does not come true.
func (r *reverter) await(ctx context.Context, condition func(context.Context) error) error {
	waiting, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	err := supervisor.Poll(waiting, condition)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", ErrViolation, err)
	}
	return err
}

// start starts peers in random order. A pause between two of them can be long enough for an election.
func (r *reverter) start(ctx context.Context, pauses bool, peers ...*supervisor.Peer) error {
	peers = slices.Clone(peers)
	r.shuffle(peers)
	for i, p := range peers {
		if pauses && i > 0 {
			if err := hold(ctx, r.between(0, 2500*time.Millisecond)); err != nil {
				return err
			}
		}
		r.Log("starting %s", r.label(p))
		if err := p.Start(); err != nil {
			return err
		}
		r.up[p] = true
	}
	return nil
}

// kill kills peers at the same time, and records those that had already exited.
func (r *reverter) kill(peers ...*supervisor.Peer) error {
	r.Log("killing [%s]", names(peers))
	err := (&supervisor.Cluster{Peers: peers}).Kill()
	for _, p := range peers {
		if p.EndedBy() == syscall.SIGKILL {
			delete(r.up, p)
		}
	}
	r.recordExits()
	return err
}

func (r *reverter) recordExits() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range r.up {
		if !p.Running() {
			r.Log("%s has exited with %d", r.label(p), p.ExitCode())
			r.trial.Exits = append(r.trial.Exits, check.RevertExit{
				Peer: r.label(p), Stage: r.stage, Code: p.ExitCode(), Reads: len(r.trial.Reads),
			})
			delete(r.up, p)
		}
	}
}

func (r *reverter) enter(stage check.Stage) {
	r.recordExits()
	r.Log("entering stage %d after %d writes", stage, len(r.trial.Writes))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stage = stage
}

// label tells a twin from its original.
func (r *reverter) label(p *supervisor.Peer) string {
	if p == r.twin {
		return "twin/" + p.Name()
	}
	return p.Name()
}

// snapshot copies the disks of running peers while all of them are stopped.
func (r *reverter) snapshot(ctx context.Context, peers ...*supervisor.Peer) error {
	r.Log("taking snapshots of [%s]", names(peers))
	_, err := r.stopped(ctx, peers, func() (err error) {
		for _, p := range peers {
			err = errors.Join(err, copyDisk(p.DataPath(), snapshotPath(p)))
		}
		return err
	})
	return err
}

// revert kills the victims, which include the peers to revert, and returns those to their snapshots.
func (r *reverter) revert(victims []*supervisor.Peer) error {
	err := r.kill(victims...)
	for _, p := range r.reverted {
		err = errors.Join(err, copyDisk(snapshotPath(p), p.DataPath()))
		r.trial.Reverted = append(r.trial.Reverted, p.Name())
	}
	r.enter(check.Reverted)
	return err
}

func snapshotPath(p *supervisor.Peer) string { return p.DataPath() + ".snapshot" }

// copyDisk replaces a directory with a copy of another. Unlike os.CopyFS, it keeps the permissions.
func copyDisk(from, to string) error {
	if err := errors.Join(os.RemoveAll(to), os.MkdirAll(filepath.Dir(to), 0o700)); err != nil {
		return err
	}
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("copy %s: %w: %s", from, err, out)
	}
	return nil
}

// topicsOnDisk returns the topics that an operator can save from a stopped peer.
func (r *reverter) topicsOnDisk(ctx context.Context, p *supervisor.Peer) (topics []string, err error) {
	saved, err := r.lookupctl(ctx, p.HTTPAddress(), "raft", "state", p.DataPath(), "--save", "-")
	if err != nil {
		return nil, err
	}
	err = fsm.ReadSnapshot(bytes.NewBufferString(saved), r.Dir, func(_ fsm.SnapshotInfo, v *store.View) error {
		topics = v.Topics()
		return nil
	})
	return topics, err
}
