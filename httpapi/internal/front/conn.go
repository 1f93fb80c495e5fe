package front

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// conn is an admitted connection. It sets a deadline for each write, because http.Server's WriteTimeout covers the
// whole response and would cut off profiles and streams. Only the goroutine that serves it may access its fields.
type conn struct {
	*limitedConn
	tls           *tlsOrPlain // tls is nil if the server has no certificate.
	client        Client
	writeTimeout  time.Duration
	deadlineSetAt time.Time

	// While corked is set, Write only appends to unsent, which the next Write sends along. net/http would otherwise
	// use up to three system calls and packets for a response of more than 4 KB.
	corked bool
	unsent *[]byte

	// ignoresDisconnect is set from Exchange.IgnoreDisconnect until the response is complete. net/http's background
	// read accesses it too.
	ignoresDisconnect atomic.Bool
}

// SetState must be called from http.Server.ConnState.
func (c *conn) SetState(state http.ConnState) {
	c.ignoresDisconnect.Store(false)
	c.limitedConn.SetState(state)
}

// Read ends the background read with which net/http watches for a disconnect during a request, if that is not wanted.
// It would cost a system call and two more switches between goroutines.
func (c *conn) Read(b []byte) (int, error) {
	if c.ignoresDisconnect.Load() {
		return 0, nil
	}
	return c.limitedConn.Read(b)
}

// maxCorkedBody is the size up to which copying a response is cheaper than the system calls that it saves.
const maxCorkedBody = 64 << 10

var corkBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (c *conn) Write(b []byte) (int, error) {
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

func (c *conn) write(b []byte) (int, error) {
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
func (*conn) SetWriteDeadline(time.Time) error { return nil }
