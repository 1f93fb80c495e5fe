package httpapi

import (
	"bufio"
	"crypto/tls"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/httpapi/internal/connlimit"
)

// Reserve returns how many connections are accepted beyond Config.MaxConnections, for health checks and operators.
func Reserve(maxConnections int) int { return max(1, min(64, maxConnections/4)) }

func newLimiter(cfg Config) *connlimit.Limiter {
	return connlimit.New(connlimit.Config{
		Max: cfg.MaxConnections, MaxPerAddress: cfg.MaxConnectionsPerAddress, Reserve: Reserve(cfg.MaxConnections),
		OnCount: func(open int) { cfg.Counters.connections.Set(float64(open)) },
		OnEvict: func(c *connlimit.Conn) {
			if c.Shortage == "" {
				cfg.Counters.closedIdle.Inc()
			} else {
				cfg.Counters.refusedOne(string(c.Shortage))
			}
		},
	})
}

// limitedListener accepts only the connections that the limiter admits.
type limitedListener struct {
	net.Listener
	*responder
	network      string
	limiter      *connlimit.Limiter
	overloaded   func() bool
	writeTimeout time.Duration
	tls          *tls.Config // tls is nil for plain HTTP.
}

func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if l.tls != nil {
			conn = &tlsOrPlain{Conn: conn, plain: peekable{conn, bufio.NewReaderSize(conn, 1)}, config: l.tls}
		}
		from, _ := remoteIP(conn.RemoteAddr().String())
		c, ok := l.limiter.Admit(conn, from, l.overloaded != nil && l.overloaded())
		if ok {
			return &limitedConn{Conn: c, network: l.network, writeTimeout: l.writeTimeout}, nil
		}
		l.metrics.refusedOne(string(c.Shortage))
		l.clientLog.Warn("HTTP connection refused", "why", c.Shortage, "remote", conn.RemoteAddr().String())
		_ = conn.Close()
	}
}

// limitedConn is a connection with a place. Each write has its own deadline: http.Server has
// only one for the whole answer, which a long profile or a followed log may exceed.
type limitedConn struct {
	*connlimit.Conn
	network      string // network is the network that the listener selects, if any.
	writeTimeout time.Duration
	used         conversation
}

func (c *limitedConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.writeTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// connKey finds a request's connection in its context.
type connKey struct{}

// tlsOrPlain speaks TLS if its client's first byte says so. The server reads
// before it writes, under its deadline for headers, so that handshakes end by it.
type tlsOrPlain struct {
	net.Conn
	plain  peekable
	config *tls.Config
	once   sync.Once                // the first Read looks
	secure atomic.Pointer[tls.Conn] // nil for plain
}

func (c *tlsOrPlain) spoken() net.Conn {
	if secure := c.secure.Load(); secure != nil {
		return secure
	}
	return c.plain
}

func (c *tlsOrPlain) Read(p []byte) (int, error) {
	c.once.Do(func() {
		const hello = 0x16 // begins TLS, and no HTTP request
		if first, err := c.plain.in.Peek(1); err == nil && first[0] == hello {
			c.secure.Store(tls.Server(c.plain, c.config))
		}
	})
	return c.spoken().Read(p)
}

func (c *tlsOrPlain) Write(p []byte) (int, error) { return c.spoken().Write(p) }

// Close has TLS say goodbye, but waits for no client that does not read.
func (c *tlsOrPlain) Close() error {
	const goodbyeWithin = 100 * time.Millisecond
	_ = c.SetWriteDeadline(time.Now().Add(goodbyeWithin)) // fails if it is closed already
	return c.spoken().Close()
}

// peekable is a connection whose first byte can be looked at.
type peekable struct {
	net.Conn
	in *bufio.Reader
}

func (c peekable) Read(p []byte) (int, error) { return c.in.Read(p) }

// SetWriteDeadline does nothing: tls.Conn would take its own time to say goodbye.
func (peekable) SetWriteDeadline(time.Time) error { return nil }

func remoteIP(hostPort string) (netip.Addr, bool) { return auth.RemoteIP(hostPort) }
