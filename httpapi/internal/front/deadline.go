package front

import (
	"net"
	"sync"
	"time"
)

// lazyDeadline passes a read deadline on to the socket only when a Read needs it. net/http sets up to six deadlines
// for each request, but usually reads once. Each deadline moves a timer, which can wake a thread.
type lazyDeadline struct {
	net.Conn

	mu        sync.Mutex
	deadline  time.Time
	isReading bool
}

func (c *lazyDeadline) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	if !c.isReading {
		return nil
	}
	return c.Conn.SetReadDeadline(t)
}

// Read must not be called concurrently.
func (c *lazyDeadline) Read(b []byte) (int, error) {
	c.mu.Lock()
	c.isReading = true
	_ = c.Conn.SetReadDeadline(c.deadline) // If this fails, the connection is closed, and Read says so.
	c.mu.Unlock()

	n, err := c.Conn.Read(b)

	c.mu.Lock()
	c.isReading = false
	c.mu.Unlock()
	return n, err
}
