package session_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/goleak"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const self registry.NodeID = "a-00000001"

// mostProposals is far more than any test has a cause for.
const mostProposals = 5_000

// name is a topic, or a channel of it.
type name struct{ topic, channel string }

// apply applies commands as the entry at index, which comes from the peer that owns their sessions.
func apply(t testing.TB, state *fsm.FSM, index uint64, commands []registry.Command) []registry.Result {
	t.Helper()
	batch := fsm.Batch{Number: index, Commands: commands}
	batch.Format, _ = state.Format()
	for _, command := range commands {
		batch.Origin = cmp.Or(batch.Origin, command.Owner())
	}
	batch.Origin = cmp.Or(batch.Origin, self)
	data, err := fsm.EncodeBatch(batch)
	if err != nil {
		t.Errorf("encode entry %d: %v", index, err)
	}
	applied, _ := state.Apply(&raft.Log{Index: index, Term: 1, Data: data}).(fsm.BatchResult)
	if slices.Contains(applied.Results, registry.ResultForeignSession) {
		t.Errorf("entry %d has sessions of several peers: %v", index, commands)
	}
	return applied.Results
}

// formatIndex is the index of the entry that raises the format. The entries of fake.log follow it.
const formatIndex = 1

func newState(t testing.TB) *fsm.FSM {
	t.Helper()
	state, err := fsm.New(fsm.Config{Dir: t.TempDir(), OnFatal: func(err error) { t.Errorf("apply: %v", err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := state.Close(); err != nil {
			t.Errorf("close state: %v", err)
		}
	})
	apply(t, state, formatIndex, []registry.Command{registry.RaiseFormat{Format: fsm.NewestFormat}})
	return state
}

// fake is a cluster whose leader, quorum and lag the test decides.
type fake struct {
	t         testing.TB
	mu        sync.Mutex
	leader    bool // there is one
	diskLow   bool
	quorum    bool          // what is proposed is committed
	lagging   bool          // the own state stands still until a read barrier
	slow      bool          // nothing is committed, barriers succeed
	deaf      bool          // no read barrier succeeds
	mute      bool          // what is committed is not answered
	stall     time.Duration // of the next View
	proposals int
	waiting   []*proposal
	delayed   []*proposal          // committed when deliver is called, answered when mute ends
	log       [][]registry.Command // committed, one list per entry
	truth     *fsm.FSM
	local     *fsm.FSM
	applied   int           // entries of log that local has
	healed    chan struct{} // closed by be
}

var _ session.Cluster = (*fake)(nil)

func newFake(t testing.TB) *fake {
	t.Helper()
	return &fake{
		t: t, leader: true, quorum: true, truth: newState(t), local: newState(t),
		healed: make(chan struct{}),
	}
}

type proposal struct {
	commands []registry.Command
	done     chan struct{}
	results  []registry.Result
	index    uint64
}

func (f *fake) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	f.mu.Lock()
	if f.proposals++; f.proposals > mostProposals {
		panic("a session proposes without end") // in a bubble no deadline would come
	}
	if len(commands) == 0 || len(commands) > cluster.MaxProposalCommands {
		panic("bad number of commands")
	}
	p := &proposal{commands: slices.Clone(commands), done: make(chan struct{})}
	f.waiting = append(f.waiting, p)
	if f.leader && f.quorum && !f.slow {
		f.commitLocked()
	}
	f.mu.Unlock()
	select {
	case <-p.done:
		return p.results, p.index, nil
	case <-ctx.Done():
		return nil, 0, ctx.Err()
	}
}

func (f *fake) commitLocked() {
	for _, p := range f.waiting {
		p.results, p.index = f.entryLocked(p.commands)
		if f.mute {
			f.delayed = append(f.delayed, p)
		} else {
			close(p.done)
		}
	}
	f.waiting = nil
}

// delay sends what waits on a long way: it is committed by deliver.
func (f *fake) delay() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delayed = append(f.delayed, f.waiting...)
	f.waiting = nil
}

// deliver commits what was delayed, answers it, and ends mute.
func (f *fake) deliver() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mute = false
	for _, p := range f.delayed {
		if p.index == 0 {
			p.results, p.index = f.entryLocked(p.commands)
		}
		close(p.done)
	}
	f.delayed = nil
}

func (f *fake) entryLocked(commands []registry.Command) ([]registry.Result, uint64) {
	f.log = append(f.log, commands)
	index := formatIndex + uint64(len(f.log))
	results := apply(f.t, f.truth, index, commands)
	if !f.lagging {
		f.catchUpLocked()
	}
	return results, index
}

func (f *fake) catchUpLocked() {
	for ; f.applied < len(f.log); f.applied++ {
		apply(f.t, f.local, formatIndex+uint64(f.applied+1), f.log[f.applied])
	}
}

func (f *fake) ReadBarrier(ctx context.Context) (uint64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for !f.leader || !f.quorum || f.deaf {
		healed := f.healed
		f.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-healed:
		}
		f.mu.Lock()
		if ctx.Err() != nil {
			return 0, cluster.ErrNoQuorum
		}
	}
	f.catchUpLocked()
	return formatIndex + uint64(len(f.log)), nil
}

func (f *fake) WaitApplied(ctx context.Context, index uint64) error {
	return f.local.WaitApplied(ctx, index)
}

func (f *fake) HasLeader() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.leader
}

func (f *fake) Serving() error {
	if !f.HasLeader() {
		return cluster.ErrNoQuorum
	}
	return nil
}

func (*fake) UnavailableFor() time.Duration { return 0 }

func (f *fake) setDiskLow(low bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.diskLow = low
}

func (f *fake) DiskLow() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.diskLow
}

func (f *fake) View(fn func(*store.View) error) error {
	f.mu.Lock()
	stall := f.stall
	f.stall = 0
	f.mu.Unlock()
	time.Sleep(stall)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.local.View(fn)
}

// set changes what the cluster can do.
func (f *fake) set(leader, quorum bool) {
	f.be(func() { f.leader, f.quorum = leader, quorum })
}

// proposed returns how many proposals there were, and how many are delayed.
func (f *fake) proposed() (all, delayed int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.proposals, len(f.delayed)
}

// be changes how the cluster is.
func (f *fake) be(how func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	how()
	if f.leader && f.quorum {
		if !f.slow {
			f.commitLocked()
		}
		close(f.healed)
		f.healed = make(chan struct{})
	}
}

func (f *fake) lag(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lagging = on
	if !on {
		f.catchUpLocked()
	}
}

// commit is an entry of somebody else.
func (f *fake) commit(commands ...registry.Command) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.entryLocked(commands)
}

// committed returns all commands in the log, in order.
func (f *fake) committed() []registry.Command {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := slices.Concat(f.log...)
	for i, c := range all {
		all[i] = registry.Unwrap(c)
	}
	return all
}

// entries returns how many entries the log has.
func (f *fake) entries() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.log)
}

// held returns what a peer holds for p, in truth.
func (f *fake) held(node registry.NodeID, p registry.ProducerID) []name {
	var held []name
	f.look(func(v *store.View) {
		for _, n := range v.Held(node, p) {
			held = append(held, name{n.Topic, n.Channel})
		}
	})
	slices.SortFunc(held, func(a, b name) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.channel, b.channel))
	})
	return held
}

// session returns the producer's session on this peer.
func (f *fake) session(p registry.ProducerID) (state registry.SessionState, open bool) {
	f.look(func(v *store.View) {
		_, sessions, _ := v.Producer(p)
		i := slices.IndexFunc(sessions, func(s registry.SessionState) bool { return s.ID.Node == self })
		if open = i >= 0; open {
			state = sessions[i]
		}
	})
	return state, open
}

// shows reports whether /nodes has the producer.
func (f *fake) shows(p registry.ProducerID) (shows bool) {
	f.look(func(v *store.View) {
		shows = slices.ContainsFunc(v.Nodes(), func(n registry.Node) bool { return n.ID() == p })
	})
	return shows
}

func (f *fake) look(fn func(v *store.View)) {
	f.t.Helper()
	if err := f.truth.View(func(v *store.View) error { fn(v); return nil }); err != nil {
		f.t.Errorf("view: %v", err)
	}
}

func producer(address string) registry.ProducerInfo {
	return registry.ProducerInfo{
		RemoteAddress: "10.0.0.1:40000", Hostname: address, BroadcastAddress: address,
		TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0",
	}
}

func newManager(t *testing.T, f *fake, limits session.Limits) *session.Manager {
	t.Helper()
	return startManager(t, session.Config{Limits: limits, Cluster: f})
}

// filled gives what a test leaves out the daemon's default.
func filled(cfg session.Config) session.Config {
	limits := session.LimitsFor(session.DefaultRegistrations)
	cfg.InactiveTimeout = cmp.Or(cfg.InactiveTimeout, 300*time.Second)
	cfg.Limits.Registrations = cmp.Or(cfg.Limits.Registrations, limits.Registrations)
	cfg.Limits.FromAddress = cmp.Or(cfg.Limits.FromAddress, limits.FromAddress)
	cfg.Limits.NewNames = cmp.Or(cfg.Limits.NewNames, limits.NewNames)
	cfg.Limits.Topics = cmp.Or(cfg.Limits.Topics, limits.Topics)
	cfg.Limits.Channels = cmp.Or(cfg.Limits.Channels, limits.Channels)
	cfg.Limits.InAll = cmp.Or(cfg.Limits.InAll, limits.InAll)
	cfg.Logger = slog.New(slog.DiscardHandler)
	return cfg
}

func startManager(t testing.TB, cfg session.Config) *session.Manager {
	t.Helper()
	cfg.Node = cmp.Or(cfg.Node, self)
	cfg.Epoch = max(cfg.Epoch, 1)
	m := session.NewManager(filled(cfg))
	m.Start()
	t.Cleanup(m.Close)
	return m
}

// conn is a connection, and whose it is.
type conn struct {
	*session.Connection
	producer registry.ProducerID
}

func (c conn) Producer() registry.ProducerID { return c.producer }

func openSession(t testing.TB, m *session.Manager, address string) conn {
	t.Helper()
	return openOf(t, m, producer(address))
}

func openOf(t testing.TB, m *session.Manager, p registry.ProducerInfo) conn {
	t.Helper()
	return openAs(t, m, p, false)
}

func openAs(t testing.TB, m *session.Manager, p registry.ProducerInfo, isNSQD bool) conn {
	t.Helper()
	c, err := m.Open(p, isNSQD)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return conn{c, p.ID()}
}

// check fails unless err is want and the call took exactly took.
func check(t *testing.T, what string, call func() error, want error, took time.Duration) {
	t.Helper()
	began := time.Now()
	if err := call(); !errors.Is(err, want) {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
	if got := time.Since(began); got != took {
		t.Errorf("%s: took %v, want %v", what, got, took)
	}
}

// registerTopics registers the topics t<from> to t<to-1>, and expects OK for each.
func registerTopics(t *testing.T, c conn, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		check(t, "register", func() error { return c.Register(fmt.Sprint("t", i), "") }, nil, 0)
	}
}
