// Package round runs one life of a cluster: clients, faults, and at its end the
// judges. A round that tested too little says so, and a run of such rounds fails.
package round

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/check"
	"github.com/lookupd/lookupd/test/proof/fault"
	"github.com/lookupd/lookupd/test/proof/history"
	"github.com/lookupd/lookupd/test/proof/load"
	"github.com/lookupd/lookupd/test/proof/witness"
)

// Config describes a round.
type Config struct {
	Binary string // of a lookupd with the witness and a clock that can be set, unless Shipped
	Dir    string // takes data, logs and, where something is wrong, what explains it
	Peers  int
	Length time.Duration // of the time with faults
	Seed   uint64
	Load   load.Config
	// NonVoters is the number of peers, in addition to Peers, that run with -non-voter.
	NonVoters int
	// Network is to have a host for each peer; nil: all are on loopback.
	Network *lab.Network
	// Kinds are what may go wrong.
	Kinds []fault.Kind
	// Lookupctl is the executable; "": operators do nothing.
	Lookupctl string
	// OldBinary is lab.LatestRelease with the witness. If it is set, some peers, but not all, run it.
	OldBinary string
	// StaleMode runs the peers with -on-no-quorum=stale.
	StaleMode bool
	// RepairChannels runs the peers with -repair-channels.
	RepairChannels bool
	// FailFast skips the remaining faults and checks after the first violation.
	FailFast bool
	// Shipped is set if Binary is built as releases are. The round is then checked by check.Replay.
	Shipped bool
	// Inactive is how long a peer's sessions outlive it; 0: longer than the round.
	Inactive time.Duration
	Log      func(format string, args ...any)
}

// Floors below which a round, and a run of rounds, counts as one that tested nothing.
const (
	MinOpsPerSecond      = 500
	MinReadsDuringFaults = 100
	MaxUnknownShare      = 0.05
)

// How the proof's peers run: no liveness timeout ends within a round, and
// snapshots come within seconds.
const (
	never         = time.Hour
	threshold     = 300
	trailingLogs  = 1200
	snapshotEvery = time.Second

	settleFor     = time.Second // and the time that Settle takes: what was queued must be done within 10 s of healing
	sameWithin    = 30 * time.Second
	decideWithin  = 10 * time.Second // porcupine, per topic
	betweenFaults = 5 * time.Second
)

// Result is what a round did and found.
type Result struct {
	Seed              uint64
	Peers             int
	NonVoters         int
	Secure            bool // mutual TLS between peers, and a gossip key
	StaleMode         bool
	RepairChannels    bool
	OldPeers          []string
	Seconds           float64
	Ops               map[string]map[string]int // by kind and outcome
	Faults            map[string]int            // that took effect, by kind
	NotRun            map[string]string         // kinds that this machine cannot, and why
	ReadsDuringFaults int
	MinorityLeaders   int // MinorityLeaders counts the faults that met the five-voter limitation of ADR 19.
	LookupWaits       int // LookupWaits counts how often lookups waited for a log entry (ADR 47).
	Entries           int
	Witness           check.Verdict
	Porcupine         check.Verdict
	Problems          []string // of the round itself: too few operations, a fault without evidence
}

// Violations returns all that was found wrong with the product.
func (r *Result) Violations() []string {
	return slices.Concat(r.Witness.Violations, r.Porcupine.Violations)
}

// run is a round under way.
type run struct {
	cfg     Config
	result  *Result
	group   *supervisor.Group
	target  *fault.Target
	rec     *history.Recorder
	load    *load.Load
	witness string
	atEnd   []string // what was wrong with the peers themselves
}

// Run does one round. An error means that it could not be done; what it found is
// in the result.
func Run(ctx context.Context, cfg Config) (_ *Result, err error) {
	r := &run{cfg: cfg, group: supervisor.NewGroup(), witness: filepath.Join(cfg.Dir, witnessDir)}
	r.result = &Result{Seed: cfg.Seed, Peers: cfg.Peers, Secure: secure(cfg.Seed), Faults: map[string]int{}, NotRun: map[string]string{}, Ops: map[string]map[string]int{}}
	defer func() { err = errors.Join(err, r.group.KillAll()) }()
	if err := r.startCluster(ctx); err != nil {
		return r.result, err
	}
	defer func() { err = errors.Join(err, r.target.Close()) }()
	r.result.StaleMode = cfg.StaleMode
	r.result.OldPeers = r.target.OldPeers
	r.result.RepairChannels, r.result.NonVoters = cfg.RepairChannels, cfg.NonVoters
	r.target.OnMinorityLeader = func() { r.result.MinorityLeaders++ }
	if err := r.startLoad(); err != nil {
		return r.result, err
	}
	began := time.Now()
	r.injectFaults(ctx)
	if cfg.FailFast && len(r.atEnd) > 0 {
		r.result.Witness.Violations = r.atEnd
		err := r.target.Cluster.Kill()
		r.load.Stop()
		return r.result, err
	}
	time.Sleep(settleFor)
	r.result.Seconds = time.Since(began).Seconds()
	if err := r.settle(ctx); err != nil {
		r.load.Stop()
		return r.result, err
	}
	return r.result, r.judge()
}

// secure says whether the peers of a round have certificates and a gossip key.
func secure(seed uint64) bool { return rand.New(rand.NewPCG(seed, 2)).IntN(2) == 0 }

func (r *run) startCluster(ctx context.Context) error {
	if err := os.MkdirAll(r.witness, 0o700); err != nil {
		return err
	}
	oldPeers := 0
	if r.cfg.OldBinary != "" {
		oldPeers = 1 + rand.New(rand.NewPCG(r.cfg.Seed, 3)).IntN(r.cfg.Peers-1)
	}
	plan := fault.Plan{
		Lookupd: r.cfg.Binary, Dir: r.cfg.Dir, Peers: r.cfg.Peers, Network: r.cfg.Network, Proxies: true,
		Secure: r.result.Secure, Lookupctl: r.cfg.Lookupctl, NonVoters: r.cfg.NonVoters,
		OldLookupd: r.cfg.OldBinary, OldPeers: oldPeers, StaleMode: r.cfg.StaleMode,
		Args: []string{"-inactive-producer-timeout", cmp.Or(r.cfg.Inactive, never).String(), "-tombstone-lifetime", never.String()},
		Rand: rand.New(rand.NewPCG(r.cfg.Seed, 1)), Log: r.cfg.Log,
	}
	if r.cfg.RepairChannels {
		plan.Args = append(plan.Args, "-repair-channels")
	}
	if !r.cfg.Shipped {
		plan.Clocks, plan.TrailingLogs = true, trailingLogs
		plan.Env = []string{
			witness.EnvDir + "=" + r.witness,
			fmt.Sprintf("%s=%d,%d,%s", witness.EnvSnapshots, threshold, trailingLogs, snapshotEvery),
		}
	}
	var err error
	if r.target, err = fault.NewTarget(r.group, plan); err != nil {
		return err
	}
	return lab.StartCluster(ctx, r.target.Cluster)
}

func (r *run) startLoad() (err error) {
	cfg := r.cfg.Load
	cfg.Seed, cfg.Host = r.cfg.Seed, supervisor.Loopback
	if r.cfg.Network != nil {
		cfg.Host = lab.Address
	}
	cfg.Peers = func() []load.Peer {
		var peers []load.Peer
		for _, p := range r.target.Cluster.Peers {
			peers = append(peers, load.Peer{Name: p.Name(), TCP: r.target.TCPAddress(p), HTTP: r.target.HTTPAddress(p)})
		}
		return peers
	}
	r.rec = history.NewRecorder()
	r.target.Recorder = r.rec
	r.load, err = load.Start(cfg, r.rec)
	return err
}

// injectFaults injects faults, one after another, until the time is up.
func (r *run) injectFaults(ctx context.Context) {
	var able []fault.Kind
	for _, kind := range r.cfg.Kinds {
		if why := kind.Needs(r.target); why != "" {
			r.result.NotRun[kind.Name] = why
			continue
		}
		able = append(able, kind)
	}
	// A round with non-voters begins with their fault, because it has time for only a few of the kinds.
	first := slices.IndexFunc(able, func(k fault.Kind) bool { return k.Name == fault.IsolateWithNonVoters })
	until := time.Now().Add(r.cfg.Length)
	for time.Now().Before(until) && ctx.Err() == nil {
		if len(able) == 0 {
			time.Sleep(time.Until(until))
			return
		}
		kind := able[r.target.Rand.IntN(len(able))]
		if first >= 0 {
			kind, first = able[first], -1
		}
		began, reads := r.rec.Now(), r.rec.Reads()
		evidence, err := kind.Run(ctx, r.target)
		r.result.ReadsDuringFaults += r.rec.Reads() - reads
		r.cfg.Log("%6.1f s  %s: %s", float64(began)/1e9, kind.Name, evidence)
		if errors.Is(err, fault.ErrViolation) {
			r.atEnd = append(r.atEnd, fmt.Sprintf("%s: %v", kind.Name, err))
			if r.cfg.FailFast || errors.Is(err, fault.ErrNotWhole) {
				return // every other fault would wait for it to be whole
			}
			continue
		}
		if err != nil {
			r.problem("fault %q: %v", kind.Name, err)
			continue
		}
		r.result.Faults[kind.Name]++
		time.Sleep(min(time.Until(until), time.Duration(r.target.Rand.Int64N(int64(betweenFaults)))))
	}
}

func (r *run) problem(format string, args ...any) {
	r.result.Problems = append(r.result.Problems, fmt.Sprintf(format, args...))
}

// settle ends the round: what waits gets its time, everything is read at every
// peer, and the peers' states are compared.
func (r *run) settle(ctx context.Context) error {
	r.load.Settle()
	err := r.sameState(ctx)
	if peers := r.target.Cluster.Peers; err == nil {
		err = fault.WaitServing(ctx, len(peers), peers...)
	}
	if err != nil {
		r.atEnd = append(r.atEnd, fmt.Sprintf("at the end, all healed: %v", err))
	}
	r.atEnd = append(r.atEnd, r.load.Unpaused()...)
	r.atEnd = append(r.atEnd, r.load.Told()...)
	r.load.ReadAll()
	r.load.Freeze()
	var errs []error
	for _, p := range r.target.Cluster.Peers {
		if !p.Running() {
			r.atEnd = append(r.atEnd, fmt.Sprintf("%s has ended by itself, exit code %d: %s", p.Name(), p.ExitCode(), p.LogTail()))
		}
		errs = append(errs, p.Stop(10*time.Second))
	}
	r.load.Stop()
	for _, p := range r.target.Cluster.Peers {
		errs = append(errs, r.lookForPanic(p))
	}
	return errors.Join(errs...)
}

// lookForPanic finds in a peer's log what faults that end peers would hide.
func (r *run) lookForPanic(p *supervisor.Peer) error {
	log, err := os.ReadFile(p.LogPath())
	if crash := lab.FindCrash(log); crash != "" {
		r.atEnd = append(r.atEnd, fmt.Sprintf("%s: %.400s", p.Name(), crash))
	}
	return err
}

// sameState waits until all peers have the same data at one index.
func (r *run) sameState(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, sameWithin)
	defer cancel()
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		for _, p := range r.target.Cluster.Peers {
			if !p.Running() {
				giveUp(fmt.Errorf("%s has ended", p.Name())) // waiting changes nothing
			}
		}
		_, err := lab.CompareStates(ctx, r.target.Cluster.Peers)
		if errors.Is(err, lab.ErrDiverged) {
			giveUp(err)
		}
		return err
	})
}

// judge hands the history to the judges.
func (r *run) judge() (err error) {
	h := r.rec.History()
	h.StaleMode, h.OldPeers = r.result.StaleMode, r.result.OldPeers
	h.Shipped = r.cfg.Shipped
	if err := h.Write(filepath.Join(r.cfg.Dir, historyFile)); err != nil {
		return err
	}
	r.result.Witness, r.result.Porcupine, r.result.Entries, err = Judge(r.cfg.Dir, r.cfg.Inactive > 0, r.cfg.FailFast)
	r.result.Witness.Violations = slices.Concat(r.atEnd, r.result.Witness.Violations)
	r.addUp(h)
	if err != nil || h.Shipped {
		return err
	}
	r.result.LookupWaits, err = witness.CountAwaited(filepath.Join(r.cfg.Dir, witnessDir))
	if r.result.LookupWaits == 0 {
		r.problem("no lookup waited for an nsqd's command")
	}
	return err
}

// What a round leaves in its directory, beside the peers' own.
const (
	historyFile = "history.json"
	witnessDir  = "witness"
)

// Judge judges what a round left in its directory; none of its peers may run.
// orphansEnd says that the round had an Inactive; failFast is as in Config.
func Judge(dir string, orphansEnd, failFast bool) (witness, porcupine check.Verdict, entries int, err error) {
	logs, err := filepath.Glob(filepath.Join(dir, "*", "raft", "raft.db"))
	if err != nil {
		return witness, porcupine, 0, err
	}
	var peers []string
	for _, path := range logs {
		peers = append(peers, filepath.Dir(filepath.Dir(path)))
	}
	h, err := history.Read(filepath.Join(dir, historyFile))
	if err != nil {
		return witness, porcupine, 0, err
	}
	if h.Shipped {
		l, err := check.ReadDisks(h, peers)
		if err != nil {
			return witness, porcupine, 0, err
		}
		return check.Replay(h, l), porcupine, l.Entries, nil
	}
	l, err := check.ReadLog(filepath.Join(dir, witnessDir), peers)
	if err != nil {
		return witness, porcupine, 0, err
	}
	l.OrphansEnd = orphansEnd
	witness = check.Witness(h, l)
	if failFast && len(witness.Violations) > 0 {
		return witness, porcupine, l.Entries, nil
	}
	porcupine, err = check.Porcupine(h, l, decideWithin, dir)
	return witness, porcupine, l.Entries, err
}

func (r *run) addUp(h *history.History) {
	for _, op := range h.Ops {
		kind := op.Kind.String()
		if r.result.Ops[kind] == nil {
			r.result.Ops[kind] = map[string]int{}
		}
		r.result.Ops[kind][op.Outcome.String()]++
	}
	if !slices.ContainsFunc(h.Sessions, func(s *history.Session) bool { return s.Alive && s.Swept }) {
		r.problem("no peer's names were held against what its nsqd declared")
	}
	acceptedUnverified := func(op *history.Op) bool {
		return op.Outcome == history.Accepted && h.Sessions[op.Session-1].IsFirewalled
	}
	if !slices.ContainsFunc(h.Ops, acceptedUnverified) {
		r.problem("no nsqd behind a firewall got ACCEPTED")
	}
	if r.cfg.RepairChannels && r.result.Witness.Repairs == 0 {
		r.problem("no channel repair was carried out")
	}
	for _, why := range Thin(r.result.Ops, r.result.Seconds, r.result.ReadsDuringFaults, len(r.cfg.Kinds) > 0) {
		r.problem("%s", why)
	}
}

// Thin returns why so much, of operations by kind and outcome, tests too little.
func Thin(ops map[string]map[string]int, seconds float64, readsDuringFaults int, faults bool) (why []string) {
	total, unknown := count(ops)
	if rate := float64(total) / seconds; !(rate >= MinOpsPerSecond) { // none of none is too few
		why = append(why, fmt.Sprintf("%.0f operations per second, less than %d", rate, MinOpsPerSecond))
	}
	if share := share(unknown, total); share > MaxUnknownShare {
		why = append(why, fmt.Sprintf("%.1f %% of the operations have an unknown outcome, more than %.0f %%", 100*share, 100*MaxUnknownShare))
	}
	if faults && readsDuringFaults < MinReadsDuringFaults {
		why = append(why, fmt.Sprintf("%d reads answered during faults, less than %d", readsDuringFaults, MinReadsDuringFaults))
	}
	return why
}

// count returns how many operations there were, and of how many nobody knows
// the outcome.
func count(ops map[string]map[string]int) (total, unknown int) {
	for _, outcomes := range ops {
		for outcome, n := range outcomes {
			total += n
			if outcome == history.Unknown.String() {
				unknown += n
			}
		}
	}
	return total, unknown
}

func share(part, total int) float64 { return float64(part) / float64(max(1, total)) }

// String is one line about the round.
func (r *Result) String() string {
	ports := "open ports between them"
	if r.Secure {
		ports = "mutual TLS"
	}
	if r.NonVoters > 0 {
		ports += fmt.Sprintf(", %d additional non-voters", r.NonVoters)
	}
	if r.StaleMode {
		ports += ", -on-no-quorum=stale"
	}
	if r.RepairChannels {
		ports += ", -repair-channels"
	}
	if len(r.OldPeers) > 0 {
		ports += fmt.Sprintf(", %v of %s", r.OldPeers, lab.LatestRelease)
	}
	total, unknown := count(r.Ops)
	line := fmt.Sprintf("seed %d: %d peers with %s, %.0f s, %d operations (%.1f %% unknown), %d reads during faults, ",
		r.Seed, r.Peers, ports, r.Seconds, total, 100*share(unknown, total), r.ReadsDuringFaults)
	line += fmt.Sprintf("%d entries, checked %d by the witness and %d by porcupine, faults %v, violations %d",
		r.Entries, r.Witness.Checked, r.Porcupine.Checked, slices.Sorted(maps.Keys(r.Faults)), len(r.Violations()))
	if r.LookupWaits > 0 {
		line += fmt.Sprintf(", %d waits of lookups", r.LookupWaits)
	}
	line += fmt.Sprintf(", %d channel repairs, %d nsqds hidden from lookups", r.Witness.Repairs, r.Witness.Hidden)
	if r.MinorityLeaders > 0 {
		line += fmt.Sprintf(", %d leaders of a minority (ADR 19)", r.MinorityLeaders)
	}
	return line
}
