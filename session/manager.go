// Package session keeps the registry in line with what the nsqds that are
// connected to this peer have declared.
//
// An nsqd that is connected here has one session, however many connections it has.
// The session knows which topics and channels each connection has declared. The
// registry knows which ones this peer holds for the nsqd. One function, reconcile,
// compares the two and proposes the difference. Everything goes through it: a
// REGISTER, a reconnect, a session that the leader closed while this peer was cut
// off, and the names that nsqd did not declare again after a restart.
//
// The package reads no sockets (package tcpproto does) and does not judge the
// sessions of other peers (the leader does).
//
// Invariants:
//   - A nil answer to Register or Unregister means that a quorum has committed
//     the change, or that the registry needed none. shortcut.go says how recent
//     that knowledge is during an nsqd's initial registration.
//   - A session has one proposal in flight, and learns its outcome before it makes
//     the next. Its changes therefore enter the log in order.
//   - A change that was not committed in time stays declared. reconcile proposes it as
//     soon as there is a leader, unless nsqd has withdrawn it by then.
//   - PINGs write nothing while nothing changes.
//
// Manager.mu guards all sessions and connections. No method of Cluster is called
// with it held.
package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/rate"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// Errors of Manager.Open, Connection.Register and Connection.Unregister.
var (
	// ErrUnavailable: the change was not committed in time. It stays declared.
	ErrUnavailable = errors.New("not committed yet, lookupd will retry")
	// ErrDiskLow: the name is new, and the disk of this peer is nearly full. The
	// name stays declared and is registered when there is space.
	ErrDiskLow = errors.New("low disk space, lookupd will register the name later")
	// ErrLimit: the change would exceed a limit. It was not declared, unless it is errFull.
	ErrLimit = errors.New("limit reached")
	// errFull: the registry is full, or the address has created too many names. The name
	// stays declared and is registered when there is room.
	errFull = fmt.Errorf("%w, lookupd will register the name when there is room", ErrLimit)
	// ErrStopped: this peer is stopping and accepts no new connections.
	ErrStopped = errors.New("peer is stopping")
)

// Cluster is what sessions need of this peer's node. Any goroutine may call its
// methods. HasLeader, DiskLow and View do not wait for the network.
type Cluster interface {
	// Propose has the commands committed in one log entry. It returns one result
	// for each command, and the index of the entry. It fails only when ctx ends or
	// the peer stops. The commands may still be committed then.
	Propose(ctx context.Context, commands ...registry.Command) ([]registry.Result, uint64, error)
	// ReadBarrier returns when this peer's state covers every change that any peer
	// had answered before the call. It fails only when ctx ends or the peer stops.
	ReadBarrier(ctx context.Context) (index uint64, err error)
	HasLeader() bool
	// DiskLow reports whether new names must be refused.
	DiskLow() bool
	// View shows this peer's own state, which may lag behind the log.
	View(fn func(*store.View) error) error
}

var _ Cluster = (*cluster.Node)(nil)

// Config is what a Manager needs.
type Config struct {
	Node  registry.NodeID
	Epoch uint64 // this peer's start
	// InactiveTimeout is how long an nsqd may be silent before lookups hide it.
	InactiveTimeout time.Duration
	Limits          Limits
	Cluster         Cluster
	Logger          *slog.Logger
	// NSQDs, if set, lists the names of a connecting nsqd so that they can be committed in bulk.
	NSQDs nameLister
}

const (
	// registerTimeout is how long REGISTER and UNREGISTER wait for their commit. nsqd gives up after 1 s.
	registerTimeout = 800 * time.Millisecond
	// identifyTimeout is short because the response to IDENTIFY promises no commit, and nsqd connects
	// to its peers one after the other.
	identifyTimeout = 200 * time.Millisecond
	// How many may wait at once: when many start together, all answers must be on their way
	// by then. To know that IDENTIFY is committed matters least.
	maxOpening, maxDeclaring = 100, 500
)

// Manager has the sessions of this peer. Any goroutine may call its methods.
type Manager struct {
	cfg          Config
	log          *slog.Logger
	began        time.Time
	availability availability

	ctx       context.Context // ends when the peer stops
	cancel    context.CancelFunc
	work      sync.WaitGroup
	reopening chan struct{} // holds one for each session that declares everything again
	waiting   atomic.Int64  // calls of wait

	mu       sync.Mutex
	seq      uint64             // of the latest session id
	declared int                // names, over all connections
	from     map[netip.Addr]int // the same by the address of the connection
	created  *rate.Addresses    // names, by the address of who declared them
	changed  int                // names, over all changeSets
	sessions map[registry.ProducerID]*session
	byTopic  map[string][]*Connection // The connections that declare each topic.

	departed   map[registry.ProducerID]departed
	remembered int // names, over all departed
	fetches    int // calls of Config.NSQDs in flight

	asks      map[ask]bool
	asksSince time.Duration // when all before were forgotten
}

// maxReopening bounds the memory that sessions take which the leader has closed:
// all of them declare everything again at the same time.
const maxReopening = 16

// NewManager returns a Manager that does nothing until Start or Open.
func NewManager(cfg Config) *Manager {
	ctx, cancel := context.WithCancel(context.Background())
	return &Manager{
		cfg: cfg, log: cfg.Logger, began: time.Now(), ctx: ctx, cancel: cancel,
		availability: availabilityOf(cfg.Cluster), byTopic: map[string][]*Connection{},
		reopening: make(chan struct{}, maxReopening), sessions: make(map[registry.ProducerID]*session),
		asks: make(map[ask]bool), departed: make(map[registry.ProducerID]departed), from: make(map[netip.Addr]int), created: rate.ForAddresses(newNamesPerSecond, cfg.Limits.NewNames),
	}
}

// Start begins to watch the sessions. Call it once, before the first Open.
func (m *Manager) Start() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.startLocked(m.watch)
}

// startLocked runs f unless the peer stops. Close waits for it.
func (m *Manager) startLocked(f func()) (started bool) {
	if m.ctx.Err() != nil {
		return false
	}
	m.work.Go(f)
	return true
}

// now is the monotonic clock of this package.
func (m *Manager) now() time.Duration { return time.Since(m.began) }

// Close ends all waiting and waits for the goroutines. It closes no session in the
// registry: when a peer stops, its nsqds are still alive.
func (m *Manager) Close() {
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()
	m.work.Wait()
}

// Open begins a connection of an nsqd that has identified itself. It returns when
// the session is committed, or after identifyTimeout, or at once if this peer cannot
// serve. The connection is good in each case. The only error is ErrStopped.
func (m *Manager) Open(info registry.ProducerInfo) (*Connection, error) {
	m.mu.Lock()
	if m.ctx.Err() != nil {
		m.mu.Unlock()
		return nil, ErrStopped
	}
	now := m.now()
	s := m.sessions[info.ID()]
	if s == nil {
		s = &session{m: m, producer: info.ID(), waiting: map[registry.Name]bool{}}
		m.sessions[s.producer] = s
	}
	c := &Connection{s: s, info: info, opened: now, heard: now}
	if remote, err := netip.ParseAddrPort(info.RemoteAddress); err == nil {
		c.address = remote.Addr().Unmap()
	}
	s.connections = append(s.connections, c)
	s.reopen, s.lastDeclared, s.swept, s.silent = true, now, false, false
	s.predictLocked(m.recallLocked(info))
	r := s.changeLocked()
	m.mu.Unlock()
	m.log.Info("nsqd connected to this peer", "producer", logring.Clip(s.producer), "hostname", logring.Clip(info.Hostname),
		"version", logring.Clip(info.Version), "remote", info.RemoteAddress)
	m.wait(r, identifyTimeout, maxOpening)
	return c, nil
}

// wait reports whether r was done in time. The timeout shrinks with the number of other waiters, to
// zero if there are most. A peer that cannot serve does not wait: nsqd talks to all its peers in one
// loop, so it would delay the registration with the others.
func (m *Manager) wait(r *changeSet, timeout time.Duration, most int64) bool {
	if m.availability.Serving() != nil {
		return false
	}
	others := m.waiting.Add(1) - 1
	defer m.waiting.Add(-1)
	late := time.NewTimer(timeout * time.Duration(max(0, most-others)) / time.Duration(most))
	defer late.Stop()
	select {
	case <-r.done:
		return true
	case <-late.C:
	case <-m.ctx.Done():
	}
	return false
}

// Stats are the sizes of a Manager.
type Stats struct {
	Sessions        int // with a connection
	Suspended       int // of these, silent for too long
	DeclaredPending int // changes that are not known to be committed
	// PendingFor is how long the oldest of these changes has waited.
	PendingFor time.Duration
}

// Stats returns the sizes at this moment.
func (m *Manager) Stats() (stats Stats) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions {
		if len(s.connections) > 0 {
			stats.Sessions++
		}
		if s.silent {
			stats.Suspended++
		}
		pending, waited := s.pendingLocked()
		stats.DeclaredPending += pending
		stats.PendingFor = max(stats.PendingFor, waited)
	}
	return stats
}

// MostDeclared returns how many names the connection with the most declares, and the
// address with the most.
func (m *Manager) MostDeclared() (connection, address int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.sessions {
		for _, c := range s.connections {
			connection = max(connection, c.declared.names)
		}
	}
	for _, names := range m.from {
		address = max(address, names)
	}
	return connection, address
}

// MayCreate reports whether a client at the address may create one more name, and counts it.
func (m *Manager) MayCreate(address netip.Addr) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.created.Try(address, time.Now())
}

// LastPing returns when the nsqd last sent a command to this peer, or false if it
// is not connected here.
func (m *Manager) LastPing(p registry.ProducerID) (time.Time, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.sessions[p]
	if s == nil || len(s.connections) == 0 {
		return time.Time{}, false
	}
	return m.began.Add(s.heardLocked()), true
}

// Status is a session at one moment.
type Status struct {
	Producer  registry.ProducerID
	ID        registry.SessionID
	PingAge   time.Duration // since the last command
	Suspended bool          // silent for too long
	Pending   int           // changes that are not known to be committed
}

// Sessions returns the sessions with a connection, sorted by producer.
func (m *Manager) Sessions() []Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	list := make([]Status, 0, len(m.sessions))
	for _, s := range m.sessions {
		if len(s.connections) > 0 {
			pending, _ := s.pendingLocked()
			list = append(list, Status{
				Producer: s.producer, ID: s.id, PingAge: m.now() - s.heardLocked(), Suspended: s.silent, Pending: pending,
			})
		}
	}
	slices.SortFunc(list, func(a, b Status) int { return cmp.Compare(a.Producer, b.Producer) })
	return list
}
