package front

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// tlsOrPlain detects from the client's first byte whether it uses TLS. The handshake happens during the first Read, so
// the server's header timeout also limits it.
type tlsOrPlain struct {
	net.Conn
	plain     peekable
	config    *tls.Config
	queue     *queue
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
