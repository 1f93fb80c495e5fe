package httpapi

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/httpapi/internal/admission"
	"github.com/lookupd/lookupd/httpapi/internal/auth"
	"github.com/lookupd/lookupd/httpapi/internal/connlimit"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/clients"
)

// Reserve returns how many connections are accepted beyond Config.MaxConnections, for nsqds, probes and operators.
func Reserve(maxConnections int) int { return max(1, min(64, maxConnections/4)) }

func newLimiter(cfg Config, queue *admission.Queue) *connlimit.Limiter {
	return connlimit.New(connlimit.Config{
		Max: cfg.MaxConnections, MaxPerAddress: cfg.MaxConnectionsPerAddress, Reserve: Reserve(cfg.MaxConnections),
		MinIdle:   cfg.limits.MinIdle,
		Busy:      func() bool { return queue.Len() > 0 },
		MemoryLow: func(open int) bool { return cfg.MemoryLow(open) || cfg.Overloaded() },
		OnCount:   func(open int) { cfg.Counters.connections.Set(float64(open)) },
		OnEvict: func(shortage connlimit.Shortage) {
			if shortage == "" {
				cfg.Counters.closedIdle.Inc()
			} else {
				cfg.Counters.countRefusal(string(shortage))
			}
		},
	})
}

// limitedListener accepts connections only as fast as the limiter admits them.
type limitedListener struct {
	net.Listener
	*responder
	network      string
	limiter      *connlimit.Limiter
	queue        *admission.Queue
	closing      context.Context
	writeTimeout time.Duration
	tls          *tls.Config // tls is nil for plain HTTP.
}

func (l *limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	socket := conn.(*net.TCPConn)
	from, _ := auth.RemoteIP(conn.RemoteAddr().String())
	address := from.String()
	conn = clients.Sniff(conn, func(start []byte) error {
		if err := l.clients.CheckPort(api.ClientHTTP, socket.RemoteAddr(), start); err != nil {
			l.clientLog.Warn("HTTP connection refused", "why", err, "remote", socket.RemoteAddr().String())
		}
		return nil // net/http responds with 400, as it does in nsqlookupd.
	})
	limited := &limitedConn{socket: socket, address: address, network: l.network, writeTimeout: l.writeTimeout}
	if l.tls != nil {
		conn = &tlsOrPlain{
			Conn: conn, plain: peekable{conn, bufio.NewReaderSize(conn, 1)}, config: l.tls, queue: l.queue,
			onFailure: func(err error) {
				reason := clients.HandshakeReason(err)
				if !limited.HasSlot() && errors.Is(err, os.ErrDeadlineExceeded) { // The limiter has displaced it.
					reason = api.ReasonLimit
				}
				l.clients.Refuse(api.ClientHTTP, address, reason)
			},
		}
	}
	limited.Conn, err = l.limiter.Admit(l.closing, conn, socket, from)
	if err != nil {
		_ = socket.Close()
		return nil, http.ErrServerClosed
	}
	return limited, nil
}

// limitedConn is an admitted connection. It sets a deadline for each write, because http.Server's WriteTimeout covers
// the whole response and would cut off profiles and streams.
type limitedConn struct {
	*connlimit.Conn
	address       string // address is the client's IP address.
	admitted      bool   // admitted is true once recordClient has noted that the connection works.
	network       string // network is the network that the listener selects, if any.
	writeTimeout  time.Duration
	deadlineSetAt time.Time
	history       connHistory
	request       requestState
	socket        *net.TCPConn

	// While corked is set, Write only appends to unsent, which the next Write sends along. net/http would otherwise
	// use up to three system calls and packets for a response of more than 4 KB.
	corked bool
	unsent *[]byte
}

// requestState describes the request that a connection is serving.
type requestState struct {
	arrived    time.Time
	isConsumer bool
	// firstBarrier is the number of the first read barrier that began after the request arrived. It is 0 if the
	// request needs a barrier of its own.
	firstBarrier uint64
}

// maxCorkedBody is the size up to which copying a response is cheaper than the system calls that it saves.
const maxCorkedBody = 64 << 10

var corkBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (c *limitedConn) Write(b []byte) (int, error) {
	if c.corked && c.unsent == nil {
		c.unsent = corkBuffers.Get().(*[]byte)
	}
	buffer := c.unsent
	if buffer == nil {
		return c.write(b)
	}
	earlier := len(*buffer)
	if *buffer = append(*buffer, b...); c.corked {
		return len(b), nil
	}
	n, err := c.write(*buffer)
	*buffer, c.unsent = (*buffer)[:0], nil
	corkBuffers.Put(buffer)
	return max(0, n-earlier), err
}

func (c *limitedConn) write(b []byte) (int, error) {
	// Moving the deadline for every response would cost 3 % of a lookup, so it may be up to a thirtieth early.
	if time.Since(c.deadlineSetAt) > c.writeTimeout/30 {
		c.deadlineSetAt = time.Now()
		if err := c.socket.SetWriteDeadline(c.deadlineSetAt.Add(c.writeTimeout)); err != nil {
			return 0, err
		}
	}
	return c.Conn.Write(b)
}

// SetWriteDeadline does nothing, because net/http would clear the deadline of write after each response.
func (*limitedConn) SetWriteDeadline(time.Time) error { return nil }

// connKey is the context key for a request's *limitedConn.
type connKey struct{}

// connOf returns the connection of a request. It is nil only in tests that use no socket.
func connOf(r *http.Request) *limitedConn {
	c, _ := r.Context().Value(connKey{}).(*limitedConn)
	return c
}

// tlsOrPlain detects from the client's first byte whether it uses TLS. The handshake happens during the first Read, so
// the server's header timeout also limits it.
type tlsOrPlain struct {
	net.Conn
	plain     peekable
	config    *tls.Config
	queue     *admission.Queue
	onFailure func(error) // onFailure receives the error of a failed handshake.
	once      sync.Once
	secure    atomic.Pointer[tls.Conn] // secure is nil for a plain connection.
}

func (c *tlsOrPlain) active() net.Conn {
	if secure := c.secure.Load(); secure != nil {
		return secure
	}
	return c.plain
}

func (c *tlsOrPlain) Read(p []byte) (int, error) {
	c.once.Do(func() {
		const hello = 0x16 // A TLS handshake starts with this byte, and no HTTP request does.
		if first, err := c.plain.in.Peek(1); err == nil && first[0] == hello {
			c.queue.Resume() // A handshake costs as much as dozens of lookups. nsqd and probes need none.
			secure := tls.Server(c.plain, c.config)
			c.secure.Store(secure)
			if err := secure.Handshake(); err != nil { // Read returns the same error.
				c.onFailure(err)
			}
		}
	})
	return c.active().Read(p)
}

func (c *tlsOrPlain) Write(p []byte) (int, error) { return c.active().Write(p) }

// Close sends the TLS close_notify alert, but waits only briefly for a client that is not reading.
func (c *tlsOrPlain) Close() error {
	const closeTimeout = 100 * time.Millisecond
	_ = c.SetWriteDeadline(time.Now().Add(closeTimeout)) // This fails only if it is already closed.
	return c.active().Close()
}

// peekable is a connection that is read through a buffer, so that its first byte can be inspected.
type peekable struct {
	net.Conn
	in *bufio.Reader
}

func (c peekable) Read(p []byte) (int, error) { return c.in.Read(p) }

// SetWriteDeadline does nothing, so that tls.Conn.Close cannot extend the deadline that tlsOrPlain.Close has set.
func (peekable) SetWriteDeadline(time.Time) error { return nil }
