package status_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/nsqapi"
	"github.com/lookupd/lookupd/internal/status"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

func TestMain(m *testing.M) {
	raftlog.CheckIfAsked()
	m.Run()
}

// peer is a real Node with the real timeouts, whose Application is a Reporter. A test scripts its sessions.
type peer struct {
	*status.Reporter
	t         *testing.T
	path      string
	cfg       cluster.Config
	node      *cluster.Node // node is nil while the peer is stopped.
	sessions  fakeSessions
	clients   *clients.Recorder
	described atomic.Int64 // described counts how often the details were collected.
	log       logBuffer
}

// startCluster starts the voters p1, p2 and so on, and waits until they serve in the newest format. configure may
// change each peer before it starts.
func startCluster(t *testing.T, network *memnet.Network, size int, configure ...func(*peer)) (peers []*peer) {
	t.Helper()
	for i := range size {
		p := newPeer(t, network, fmt.Sprint("p", i+1))
		p.cfg.BootstrapExpect = size
		for _, f := range configure {
			f(p)
		}
		p.start()
		peers = append(peers, p)
	}
	for _, p := range peers {
		p.awaitServing()
	}
	return peers
}

// newPeer returns a stopped peer that joins p1.
func newPeer(t *testing.T, network *memnet.Network, name string) *peer {
	const peerPort, gossipPort = 4162, 4163
	host := network.Host(name)
	p := &peer{t: t, path: filepath.Join(t.TempDir(), name)}
	p.cfg = cluster.Config{
		Name: name, Version: "0.0.0-test", InactiveTimeout: 300 * time.Second,
		Stack: host, PeerAddress: host.Addr(peerPort), GossipAddress: host.Addr(gossipPort),
		Logger: slog.New(slog.DiscardHandler), OnFatal: func(err error) { t.Errorf("%s: fatal: %v", name, err) },
	}
	if name != "p1" {
		p.cfg.Join = []string{network.Host("p1").Addr(gossipPort)}
	}
	t.Cleanup(p.stop)
	return p
}

// open does all of start but Node.Start.
func (p *peer) open() {
	p.t.Helper()
	dir, err := datadir.Open(p.path)
	if err != nil {
		p.t.Fatal(err)
	}
	p.clients = clients.NewRecorder()
	observer := status.NewObserver(p.clients)
	p.cfg.Dir, p.cfg.Observer = dir, observer
	p.node = cluster.New(p.cfg)
	if err := p.node.Open(); err != nil {
		p.t.Fatal(err)
	}
	p.Reporter = status.NewReporter(status.Config{
		Node: p.node, Observer: observer, Sessions: &p.sessions, Log: slog.New(slog.NewTextHandler(&p.log, nil)),
		NSQDs:    nsqapi.NewLocator(nsqapi.LocatorConfig{Stack: p.cfg.Stack}),
		Describe: func(*api.PeerStatus) { p.described.Add(1) },
	})
}

func (p *peer) start() {
	p.t.Helper()
	p.open()
	p.node.Start(p)
}

// Lead completes cluster.Application.
func (*peer) Lead(context.Context, uint64) {}

func (p *peer) stop() {
	if p.node == nil {
		return
	}
	if err := errors.Join(p.node.Close(), p.cfg.Dir.Close()); err != nil {
		p.t.Errorf("%s: %v", p.cfg.Name, err)
	}
	p.node = nil
}

func (p *peer) awaitServing() {
	p.t.Helper()
	testutil.Eventually(p.t, p.node.Serving)
	testutil.Eventually(p.t, func() error {
		if format := p.status().Format; format != fsm.NewestFormat {
			return fmt.Errorf("the format is %d", format)
		}
		return nil
	})
}

func (p *peer) status() api.Status {
	p.t.Helper()
	s, err := p.Status(p.t.Context())
	if err != nil {
		p.t.Fatal(err)
	}
	return s
}

// connect commits a session of the nsqd at a host, which connects from the IP address source.
func (p *peer) connect(host, source string) {
	p.t.Helper()
	p.propose(p.newSession(host, source))
}

func (p *peer) newSession(host, source string) registry.OpenSession {
	p.sessions.opened++
	return registry.OpenSession{
		Session:  registry.SessionID{Node: p.node.ID(), Epoch: p.node.Epoch(), Seq: p.sessions.opened},
		Producer: registry.ProducerInfo{BroadcastAddress: host, TCPPort: 4150, RemoteAddress: source + ":1"},
	}
}

func (p *peer) propose(commands ...registry.Command) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), testutil.Timeout)
	defer cancel()
	if _, _, err := p.node.Propose(ctx, commands...); err != nil {
		p.t.Fatal(err)
	}
}

func leaderOf(t *testing.T, peers []*peer) (leader *peer, followers []*peer) {
	t.Helper()
	i := slices.IndexFunc(peers, func(p *peer) bool { return p.node.IsLeader() })
	if i < 0 {
		t.Fatal("no peer leads")
	}
	return peers[i], slices.Delete(slices.Clone(peers), i, i+1)
}

// fakeSessions implements status.Sessions. Only pending may change while the peer runs.
type fakeSessions struct {
	opened  uint64 // opened numbers the sessions of peer.newSession.
	stats   session.Stats
	silent  []registry.ProducerID
	shared  []api.SharedAddress
	pending atomic.Pointer[registry.Name]
}

func (s *fakeSessions) Stats() session.Stats                         { return s.stats }
func (s *fakeSessions) Silent(time.Duration) []registry.ProducerID   { return s.silent }
func (s *fakeSessions) SharedAddresses() []api.SharedAddress         { return s.shared }
func (*fakeSessions) WithoutChannels() []registry.ProducerID         { return nil }
func (*fakeSessions) Waiting() []session.Unverified                  { return nil }
func (*fakeSessions) Unlisted() []session.UnlistedTopic              { return nil }
func (*fakeSessions) Verification(registry.ProducerID) (bool, error) { return false, nil }

func (s *fakeSessions) HasPendingChannel(name registry.Name) bool {
	pending := s.pending.Load()
	return pending != nil && *pending == name
}

// logBuffer collects the lines that a Reporter logs.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(line []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(line)
}

// take returns what has been logged since the previous call.
func (b *logBuffer) take() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.text.Reset()
	return b.text.String()
}
