package front

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/clients"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/netstack"
)

// Config configures a Server. Only Certificate and Clients may be nil.
type Config struct {
	Stack       netstack.Stack
	Listeners   []Listener // The first listener is the main one.
	Certificate func() *tls.Certificate
	Limits
	Timeouts

	// Handler serves a request. It must not use the Exchange after it has returned.
	Handler func(http.ResponseWriter, *http.Request, *Exchange)
	// Barrier returns once the local state has every write that was acknowledged before the call.
	Barrier func() (cluster.ReadInfo, error)

	// These three run while a lock is held, and must not block.
	MemoryLow func(open int) bool // MemoryLow reports whether the number of open connections must not grow.
	OnCount   func(open int)      // OnCount receives the number of open connections after each change.
	OnEvict   func(Shortage)      // OnEvict reports a connection that was closed for others, with "" if it was idle.

	Clients   *clients.Recorder
	Log       *slog.Logger
	ClientLog *logring.Throttle // ClientLog is for messages that any client can trigger.
}

// Limits are the capacities of a Server.
type Limits struct {
	Max, MaxPerAddress int // These limit the connections that have a slot.
	Reserve            int // Reserve is the number of connections that are accepted beyond Max.
	// MaxHeld limits the held requests of all addresses. One address may hold MaxPerAddress of them.
	MaxHeld        int
	MaxHeaderBytes int
}

const (
	// headerTimeout is how long a client may take for the headers of a request, including a TLS handshake.
	headerTimeout = 5 * time.Second
	// idleTimeout is how long a connection stays open between two requests.
	idleTimeout = 120 * time.Second
)

// Timeouts are the other time limits of a Server.
type Timeouts struct {
	ReadTimeout  time.Duration
	WriteTimeout time.Duration // WriteTimeout applies to each write, not to the whole response.
	QueueTimeout time.Duration // QueueTimeout is how long a consumer's request waits for CPU time.
	SlotTimeout  time.Duration // SlotTimeout is how long it waits for a connection slot.
	AckTimeout   time.Duration // AckTimeout is how long the client of a held request may acknowledge nothing.
	// MinIdle is how long a connection must have been idle to be evicted. A busy client would reconnect at once and
	// evict the next one.
	MinIdle time.Duration
}

// Server accepts connections and passes their requests to Config.Handler. It is safe for concurrent use.
type Server struct {
	cfg      Config
	tls      *tls.Config // tls is nil for plain HTTP.
	limiter  *limiter
	queue    *queue
	barriers barrierLog
	inFlight inFlight

	ctx     context.Context // ctx is canceled by Close, which ends all held requests.
	stop    context.CancelFunc
	running sync.WaitGroup

	addrs  atomic.Pointer[[]net.Addr] // addrs is nil before Open.
	mu     sync.Mutex                 // mu is held during Open, and guards server.
	server *http.Server
}

// New returns a Server. Call Open to start listening.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, queue: newQueue(cfg.QueueTimeout)}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.limiter = newLimiter(cfg, func() bool { return s.queue.Len() > 0 })
	if cfg.Certificate != nil {
		s.tls = &tls.Config{
			// HTTP/2 would bypass the connection limits.
			MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"},
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cfg.Certificate(), nil },
		}
	}
	return s
}

// Open binds all listen addresses and starts serving.
func (s *Server) Open() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server != nil {
		return errors.New("httpapi: already open")
	}
	stopQueue, err := s.queue.Start(s.cfg.Stack)
	if err != nil {
		return err
	}
	listeners, err := s.listen()
	if err != nil {
		stopQueue()
		return err
	}
	var addrs []net.Addr
	for _, l := range listeners {
		addrs = append(addrs, l.Addr())
	}
	s.addrs.Store(&addrs)
	s.server = s.newHTTPServer()
	s.running.Go(func() {
		<-s.ctx.Done()
		stopQueue()
	})
	s.running.Go(func() { s.prefetchBarriers(s.ctx) })
	s.running.Go(func() { s.closeDeadClients(s.ctx) })
	for _, l := range listeners {
		s.running.Go(func() {
			if err := s.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				s.cfg.Log.Error("HTTP listener failed: restart lookupd", "err", err)
			}
		})
	}
	return nil
}

func (s *Server) newHTTPServer() *http.Server {
	type connKey struct{}
	return &http.Server{
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       s.cfg.ReadTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    s.cfg.MaxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug),
		ConnState:         func(c net.Conn, state http.ConnState) { c.(*conn).SetState(state) },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connKey{}, c)
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			s.serve(r.Context().Value(connKey{}).(*conn), w, r)
		}),
	}
}

func (s *Server) serve(c *conn, w http.ResponseWriter, r *http.Request) {
	c.client.add(r)
	s.cfg.Handler(w, r, &Exchange{server: s, conn: c, request: r, arrived: time.Now(), firstBarrier: s.barriers.next()})
}

// ServeOne serves a request that no listener has received, as the only one of socket, which it then closes.
func (s *Server) ServeOne(socket net.Conn, w http.ResponseWriter, r *http.Request) error {
	c, err := s.admit(socket, "")
	if err != nil {
		return err
	}
	defer c.Close()
	s.serve(c, w, r)
	return nil
}

// Addr returns the address of the main listener, or nil before Open.
func (s *Server) Addr() net.Addr {
	if addrs := s.Addrs(); addrs != nil {
		return addrs[0]
	}
	return nil
}

// Addrs returns the addresses of all listeners, or nil before Open.
func (s *Server) Addrs() []net.Addr {
	if addrs := s.addrs.Load(); addrs != nil {
		return *addrs
	}
	return nil
}

// Active returns the number of connections that are not idle, in total and for the busiest client address.
func (s *Server) Active() (total, busiest int) { return s.limiter.Active() }

// Waiting returns the numbers of requests that wait for a connection slot and for CPU time.
func (s *Server) Waiting() (forSlot, forCPU int) { return s.limiter.Waiting(), s.queue.Len() }

// MemoryLow calls Config.MemoryLow with the current number of connections.
func (s *Server) MemoryLow() bool { return s.limiter.MemoryLow() }

// Shed closes an eighth of the consumers' connections to free memory, beginning with those that are idle.
func (s *Server) Shed() { s.limiter.Shed() }

// Close ends all held requests. It waits for requests in flight until ctx is done, and then closes their connections.
// A concurrent call with an earlier deadline cuts that wait short.
func (s *Server) Close(ctx context.Context) error {
	s.stop()
	s.mu.Lock()
	server := s.server
	s.mu.Unlock()
	if server == nil {
		return nil
	}
	err := server.Shutdown(ctx)
	if err != nil && errors.Is(err, ctx.Err()) {
		s.cfg.Log.Warn("HTTP requests were cut off: they did not end in time")
		err = server.Close()
	}
	s.running.Wait()
	return err
}
