package httpapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/httpapi/internal/connlimit"
	"github.com/lookupd/lookupd/internal/fallback"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/periodic"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// node is the local cluster member. Each group of handlers depends only on the part that it uses. cluster.Node documents
// the methods, all of which are safe for concurrent use.
type node interface {
	healthSource
	statusSource
	registryReader
	registryWriter
	changeSource
	membershipManager
}

type healthSource interface {
	NoQuorumSince() time.Duration
	Joining() bool
	Works() error
	Alive() error
	Ready() error
}

type statusSource interface {
	Status(ctx context.Context) (cluster.Status, error)
	View(fn func(*store.View) error) error
}

type registryReader interface {
	Leader() string
	// Await returns once View reflects every write that was acknowledged before the call. For cluster.Stale it returns at once.
	Await(ctx context.Context, c cluster.Consistency) (cluster.ReadInfo, error)
	View(fn func(*store.View) error) error
	Save(ctx context.Context, c cluster.Consistency) (*os.File, cluster.ReadInfo, error)
	Orphans(ctx context.Context) []cluster.OrphanGroup
}

type registryWriter interface {
	// Propose returns once the leader has applied the commands. After an error, they are applied at most once.
	Propose(ctx context.Context, cmds ...registry.Command) ([]registry.Result, uint64, error)
	WaitApplied(ctx context.Context, index uint64) error
	View(fn func(*store.View) error) error
}

type changeSource interface {
	ID() registry.NodeID
	ReadyAt() (index uint64, ok bool)
	Feed() *fsm.Feed
}

type membershipManager interface {
	AutopilotState(ctx context.Context) (cluster.AutopilotState, error)
	RemovePeer(ctx context.Context, name string, how cluster.RemoveHow) (cluster.Removal, error)
	TransferLeadership(ctx context.Context, how cluster.TransferHow) (cluster.Transfer, error)
}

// sessions are those of the nsqds that are connected to this peer.
type sessions interface {
	LastPing(registry.ProducerID) (time.Time, bool)
	MayCreate(netip.Addr) bool
	Sessions() []session.Status
	ChannelsAsked(topic string, from netip.Addr)
}

// limits bound what clients may take. No proper client meets them. They are fields
// so that tests can lower them.
type limits struct {
	HeaderTimeout     time.Duration // for a request's line and headers
	ReadTimeout       time.Duration // for the whole request
	WriteTimeout      time.Duration // for each write
	IdleTimeout       time.Duration // between two requests
	AnswerWithin      time.Duration // for reads and writes, below the promised second
	TurnWithin        time.Duration // for the places of large answers
	LinearizableReads int           // that wait for the quorum at once
	Held              int           // requests that wait for a change at once; 0 for four fifths of the connections
	BookmarkEvery     time.Duration // how often an idle event stream says how far it is
}

// Config says what a Server serves. Start from DefaultConfig.
type Config struct {
	// Address is what to listen on, host:port.
	Address string
	// NetworkListeners are additional listeners. They share the routes, TLS, tokens and limits of the main one.
	NetworkListeners []NetworkListener
	// Version is this binary's, for /info.
	Version  string
	Cluster  node
	Sessions sessions
	// Process is what operators may look into; nil means there are no routes for
	// that.
	Process process
	// Metrics answers /metrics; nil means that it is not found.
	Metrics http.Handler
	// AdminCIDR are the addresses from which admin routes may be called.
	AdminCIDR []netip.Prefix
	// AdminHosts are this peer's own names, which admin routes accept as Host
	// besides localhost and any IP address.
	AdminHosts []string
	// AdminTokenFile holds the token that opens admin routes to callers from
	// anywhere; "" means there is none. It is read again at each use.
	AdminTokenFile string
	// Certificate returns what to show to clients now; nil means plain HTTP.
	Certificate func() *tls.Certificate
	// LookupTokenFile holds the tokens, one a line, of which routes that show or
	// change the registry want one, except from admins; "" means they want none. It
	// is read again when it changes.
	LookupTokenFile string
	// WriteTokenFile holds those for routes that change the registry, if these are to want
	// others, or are to want one alone.
	WriteTokenFile string
	// OnNoQuorumStale makes reads that did not ask for a consistency fall back
	// to marked stale answers.
	OnNoQuorumStale bool
	// Local, if set, corrects fallback responses with what this peer's nsqds have registered and withdrawn.
	Local fallback.Source
	// TombstoneLifetime is how long fallback responses honor a tombstone after the quorum was lost.
	TombstoneLifetime time.Duration
	// UI serves the operator's page; NSQAdminURL is the nsqadmin that it links to, "" for none.
	UI          bool
	NSQAdminURL string
	// Counters are where this Server counts; nil means nowhere.
	Counters *Metrics
	// Overloaded, if set, reports whether memory is nearly used up, so that a new connection
	// needs the place of an idle one. It is called for each one and must not block.
	Overloaded func() bool
	Logger     *slog.Logger
	// Closed, if set, reports whether clients are refused until somebody corrects a file, so that
	// the peer is not ready.
	Closed func() bool
	// Registry bounds what can be created.
	Registry session.Limits
	// MaxConnections bounds open connections, MaxConnectionsPerAddress those of one IP address.
	// An idle one is closed before a new one is refused. Reserve says how many there are beside.
	MaxConnections, MaxConnectionsPerAddress int
	limits                                   limits
	// Now is the monotonic clock.
	Now func() time.Time
}

// NetworkListener is an HTTP listener whose clients get the nsqd addresses of Network without passing ?network=.
type NetworkListener struct{ Network, Address string }

// String returns the listener in the form NETWORK=ADDRESS.
func (l NetworkListener) String() string { return l.Network + "=" + l.Address }

// DefaultConfig returns a Config that lacks only what it has to serve.
func DefaultConfig() Config {
	return Config{
		Address:   "0.0.0.0:4161",
		AdminCIDR: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")},
		Logger:    slog.New(slog.DiscardHandler),
		Now:       time.Now,
		Registry:  session.LimitsFor(session.DefaultRegistrations),
		limits: limits{
			HeaderTimeout:     5 * time.Second,
			ReadTimeout:       10 * time.Second,
			WriteTimeout:      30 * time.Second,
			IdleTimeout:       120 * time.Second,
			AnswerWithin:      900 * time.Millisecond,
			TurnWithin:        10 * time.Second,
			LinearizableReads: 1024,
			BookmarkEvery:     15 * time.Second,
		},
		MaxConnections: 10_000, MaxConnectionsPerAddress: 512,
	}
}

const mostSends = 8

// Server serves HTTP on one listener. Its methods may be called from any
// goroutine.
type Server struct {
	*responder
	auth      *auth.Authorizer
	guard     *middleware
	limiter   *connlimit.Limiter
	cfg       Config
	deletions *deletions
	fallbacks *fallbacks
	reads     chan struct{} // holds one element per read that waits for the quorum
	walks     chan struct{} // holds an element while the whole registry is read
	sends     chan struct{} // holds one per large answer that is sent
	answers   answers
	waiters   waiters
	held      chan struct{} // holds one element per request that waits for a change
	stopping  atomic.Bool

	ctx     context.Context // ends with Close: what never ends by itself must end
	stop    context.CancelFunc
	running sync.WaitGroup

	listener atomic.Pointer[limitedListener] // nil before Open
	mu       sync.Mutex                      // held during Open and Close; guards server
	server   *http.Server
}

// New touches nothing.
func New(cfg Config) *Server {
	if cfg.Metrics == nil {
		cfg.Metrics = http.NotFoundHandler()
	}
	if cfg.Counters == nil {
		cfg.Counters = NewMetrics(prometheus.NewRegistry())
	}
	s := &Server{
		cfg:       cfg,
		deletions: &deletions{node: cfg.Cluster, now: cfg.Now, byName: map[registry.Name]time.Time{}},
		reads:     make(chan struct{}, cfg.limits.LinearizableReads),
		held:      make(chan struct{}, cmp.Or(cfg.limits.Held, max(1, cfg.MaxConnections*4/5))),
		walks:     make(chan struct{}, 1),
		sends:     make(chan struct{}, mostSends),
		limiter:   newLimiter(cfg),
		waiters:   waiters{node: cfg.Cluster, byTopic: map[string]map[*waiter]bool{}},
	}
	s.responder = &responder{
		log: cfg.Logger, clientLog: logring.NewThrottle(cfg.Logger), metrics: cfg.Counters,
		leader: func() string { return cfg.Cluster.Leader() },
	}
	s.fallbacks = &fallbacks{node: cfg.Cluster, local: cfg.Local, tombstoneLifetime: cfg.TombstoneLifetime}
	s.auth = auth.New(auth.Config{
		AdminCIDR: cfg.AdminCIDR, AdminHosts: cfg.AdminHosts, AdminTokenFile: cfg.AdminTokenFile,
		LookupTokenFile: cfg.LookupTokenFile, WriteTokenFile: cfg.WriteTokenFile,
		AcceptCookies: cfg.UI, Now: cfg.Now, Log: s.clientLog,
	})
	s.guard = &middleware{responder: s.responder, auth: s.auth, now: cfg.Now, https: cfg.Certificate != nil}
	s.ctx, s.stop = context.WithCancel(context.Background())
	return s
}

// Open binds the address and begins to serve.
func (s *Server) Open() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server != nil {
		return errors.New("httpapi: already open")
	}
	var listeners []*limitedListener
	for _, spec := range append([]NetworkListener{{Address: s.cfg.Address}}, s.cfg.NetworkListeners...) {
		listener, err := s.listen(spec)
		if err != nil {
			for _, open := range listeners {
				err = errors.Join(err, open.Close())
			}
			return err
		}
		listeners = append(listeners, listener)
	}
	s.listener.Store(listeners[0])
	limits := s.cfg.limits
	s.server = &http.Server{
		Handler:           s.handler(),
		ReadHeaderTimeout: limits.HeaderTimeout,
		ReadTimeout:       limits.ReadTimeout,
		IdleTimeout:       limits.IdleTimeout,
		ConnState:         func(c net.Conn, state http.ConnState) { c.(*limitedConn).SetState(state) },
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
		MaxHeaderBytes:    maxHeader,
		ErrorLog:          slog.NewLogLogger(s.cfg.Logger.Handler(), slog.LevelDebug),
	}
	s.running.Go(func() { s.deletions.follow(s.ctx) })
	s.running.Go(func() { s.waiters.run(s.ctx) })
	s.running.Go(func() { periodic.Run(s.ctx, time.Second, s.waiters.wakeIfUnavailable) })
	for _, listener := range listeners {
		s.running.Go(func() {
			if err := s.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
				s.cfg.Logger.Error("HTTP listener failed: restart lookupd", "err", err)
			}
		})
	}
	return nil
}

func (s *Server) listen(spec NetworkListener) (*limitedListener, error) {
	// A client whose host or network is silent is given up after 30 s.
	lc := net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}}
	inner, err := lc.Listen(context.Background(), "tcp", spec.Address)
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP on %s: %w", spec.Address, err)
	}
	listener := &limitedListener{
		Listener: inner, responder: s.responder, limiter: s.limiter, network: spec.Network,
		overloaded: s.cfg.Overloaded, writeTimeout: s.cfg.limits.WriteTimeout,
	}
	if s.cfg.Certificate != nil {
		listener.tls = &tls.Config{
			MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, // no HTTP/2: the limits count connections
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.cfg.Certificate(), nil },
		}
	}
	return listener, nil
}

// Addr returns the address that Open bound, nil before.
func (s *Server) Addr() net.Addr {
	if listener := s.listener.Load(); listener != nil {
		return listener.Addr()
	}
	return nil
}

// Connections returns the number of connections that are not idle, in total and for the busiest client address.
func (s *Server) Connections() (inUse, fromOneAddress int) { return s.limiter.Active() }

// SetStopping makes /readyz fail from now on.
func (s *Server) SetStopping() { s.stopping.Store(true) }

// Close lets open requests end until ctx does, then cuts them off.
func (s *Server) Close(ctx context.Context) error {
	s.SetStopping()
	s.stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil {
		return nil
	}
	err := s.server.Shutdown(ctx)
	if err != nil && errors.Is(err, ctx.Err()) {
		s.cfg.Logger.Warn("HTTP requests were cut off: they did not end in time")
		err = s.server.Close()
	}
	s.running.Wait()
	return err
}
