package duty_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/duty"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const node = registry.NodeID("a-00000001")

var errInjected = errors.New("injected fault")

// peer is a real state machine that commits each proposal at once, unless a test injects a fault.
type peer struct {
	*fsm.FSM
	t                                  *testing.T
	cfg                                duty.Config
	follows, unavailable, failsCommits atomic.Bool
	views                              atomic.Int64

	mu              sync.Mutex
	index, sessions uint64
	log             strings.Builder
}

// run calls test in virtual time, with a peer that has started no duty.
func run(t *testing.T, test func(*peer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		state, err := fsm.New(fsm.Config{
			Dir: t.TempDir(), ClusterID: func() string { return "c" }, Logger: slog.New(slog.DiscardHandler),
			OnFatal: func(err error) { t.Error(err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = state.Close() })
		p := &peer{FSM: state, t: t}
		p.cfg = duty.Config{
			Cluster: p, Log: slog.New(slog.NewTextHandler(p, nil)), IsLeader: func() bool { return !p.follows.Load() },
			OnRepair:          func(registry.RepairStep) {},
			TombstoneLifetime: 45 * time.Second, InactiveTimeout: 40 * time.Second,
		}
		p.commit(registry.RaiseFormat{Format: fsm.NewestFormat, Release: "test"})
		test(p)
	})
}

// start runs a duty until stop is called or the test ends.
func (p *peer) start(task func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(p.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { task(ctx) })
	p.t.Cleanup(wg.Wait)
	return func() { cancel(); wg.Wait() }
}

func (p *peer) commit(commands ...registry.Command) ([]registry.Result, uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.index++
	data, err := fsm.EncodeBatch(fsm.Batch{
		Format: fsm.NewestFormat, Origin: node, Epoch: 1, Number: p.index, At: time.Now().UnixMilli(),
		Commands: commands,
	})
	if err != nil {
		p.t.Error(err)
	}
	result, _ := p.Apply(&raft.Log{Index: p.index, Term: 1, Data: data}).(fsm.BatchResult)
	return result.Results, p.index
}

func (p *peer) Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error) {
	if p.failsCommits.Load() || ctx.Err() != nil || len(commands) > 256 {
		return nil, 0, errInjected
	}
	results, index := p.commit(commands...)
	return results, index, nil
}

func (p *peer) View(fn func(*store.View) error) error {
	p.views.Add(1)
	return p.FSM.View(fn)
}

func (p *peer) ReadBarrier(context.Context) (uint64, error) {
	index, _ := p.Applied()
	return index, nil
}

func (p *peer) Serving() error {
	if p.unavailable.Load() {
		return errInjected
	}
	return nil
}

func (p *peer) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(line)
}

// expectLog checks that exactly one line with each text has been logged since the previous call.
func (p *peer) expectLog(texts ...string) {
	p.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	log := p.log.String()
	p.log.Reset()
	matches := strings.Count(log, "\n") == len(texts)
	for _, text := range texts {
		matches = matches && strings.Contains(log, text)
	}
	if !matches {
		p.t.Errorf("logged %q, want lines with %q", log, texts)
	}
}

// connect opens a session that has the topic "orders", and returns its registration.
func (p *peer) connect(nsqd registry.ProducerInfo) registry.Register {
	p.sessions++
	session := registry.SessionID{Node: node, Epoch: 1, Seq: p.sessions}
	register := registry.Register{Session: session, Producer: nsqd.ID(), Topic: "orders"}
	p.commit(registry.OpenSession{Session: session, Producer: nsqd, StartTime: startTime}, register)
	return register
}

func (p *peer) disconnect(r registry.Register) {
	p.commit(registry.CloseSession{Session: r.Session, Producer: r.Producer})
}

// after lets time pass and the duties finish their work, and then queries the registry.
func after[T any](p *peer, d time.Duration, query func(*store.View) T) (result T) {
	time.Sleep(d)
	synctest.Wait()
	if err := p.View(func(v *store.View) error { result = query(v); return nil }); err != nil {
		p.t.Fatal(err)
	}
	return result
}

// startTime is when the process of each nsqd has started.
const startTime = 1000

// nsqd announces no address that could be dialed.
var nsqd = registry.ProducerInfo{
	RemoteAddress: "192.0.2.1:5000", BroadcastAddress: "nsqd.invalid", Hostname: "first", TCPPort: 4150, HTTPPort: 4151,
}
