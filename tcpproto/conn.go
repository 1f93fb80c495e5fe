package tcpproto

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"golang.org/x/time/rate"
)

// magic opens a V1 connection.
const magic = "  V1"

const (
	// maxLine is the longest command line; the longest proper one has 140 bytes.
	maxLine    = 512
	readBuffer = 2048 // more than maxLine
	// answersAtOnce is how many bytes of answers may wait for more.
	answersAtOnce = 4096
	// lingerTime is how long a client may take to read an error, lingerBytes how
	// much it may still send meanwhile.
	lingerTime  = time.Second
	lingerBytes = 256 << 10
)

// errEnd ends a connection that has had its last answer.
var errEnd = errors.New("connection ends")

// long ago: a deadline that ends all waiting.
var longAgo = time.Unix(1, 0)

// conn is one connection. Only interrupt and abort may be called by other
// goroutines than its own.
type conn struct {
	s       *Server
	nc      net.Conn
	remote  string
	address netip.Addr
	in      *bufio.Reader
	out     []byte // answers that are not written yet
	rate    *rate.Limiter

	session    Session   // nil until IDENTIFY
	identifyBy time.Time // zero once that is done
	greeted    time.Time
	lineBy     time.Time // for the line that has begun to arrive
	deadline   time.Time // as last set
}

// interrupt ends the connection's waiting for input, but no command.
func (c *conn) interrupt() { _ = c.nc.SetReadDeadline(longAgo) }

// abort ends the connection at once.
func (c *conn) abort() { _ = c.nc.Close() }

// serve runs the connection from its first byte to its last.
func (c *conn) serve() {
	defer c.abort()
	c.in = bufio.NewReaderSize(c.nc, readBuffer)
	c.rate = rate.NewLimiter(rate.Limit(c.s.limits.Commands), c.s.limits.CommandBurst)
	err := c.greet()
	for err == nil {
		err = c.command()
	}
	if c.session != nil && c.s.ctx.Err() == nil {
		c.session.Close()
	}
	flushed := c.flush()
	switch {
	case errors.Is(err, errEnd) && flushed == nil:
		c.linger()
	case isTimeout(err) && c.s.ctx.Err() == nil:
		c.s.noteRefused("timeout", c.remote, "too slow")
	default:
		c.s.log.Debug("connection closed", "remote", c.remote, "err", err)
	}
}

// greet reads the magic.
func (c *conn) greet() error {
	if err := c.setDeadline(time.Now().Add(magicTimeout)); err != nil {
		return err
	}
	var got [len(magic)]byte
	if _, err := io.ReadFull(c.in, got[:]); err != nil {
		return err
	}
	if string(got[:]) != magic {
		return c.refuse(&clientError{code: errBadProtocol}, c.recordBadMagic(got[:]))
	}
	c.greeted = time.Now()
	c.identifyBy = c.greeted.Add(identifyTimeout)
	return nil
}

// linger lets the client read its last answer: closing a socket with unread
// input would reset the connection and take the answer along.
func (c *conn) linger() {
	half, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil {
		return
	}
	if c.setDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, c.nc, lingerBytes)
	}
}

// setDeadline sets when reading ends; zero is never.
func (c *conn) setDeadline(t time.Time) error {
	if !t.Equal(c.deadline) {
		c.deadline = t
		if err := c.nc.SetReadDeadline(t); err != nil {
			return err
		}
	}
	if c.s.ctx.Err() != nil { // Close may have interrupted before the line above
		c.interrupt()
	}
	return nil
}

// readLine returns the next line without its newline. It is valid until the
// next read. A line that is too long is a clientError.
func (c *conn) readLine() ([]byte, error) {
	for {
		have, _ := c.in.Peek(c.in.Buffered())
		end := bytes.IndexByte(have, '\n')
		if end > maxLine || end < 0 && len(have) > maxLine {
			return nil, clientErrorf(errInvalid, "line is longer than %d bytes", maxLine)
		}
		if end >= 0 {
			c.lineBy = time.Time{}
			_, err := c.in.Discard(end + 1)
			return have[:end], err
		}
		if err := c.flush(); err != nil {
			return nil, err
		}
		if len(have) > 0 && c.lineBy.IsZero() {
			c.lineBy = time.Now().Add(lineTimeout)
		}
		by := c.identifyBy
		if !c.lineBy.IsZero() && (by.IsZero() || c.lineBy.Before(by)) {
			by = c.lineBy
		}
		if err := c.setDeadline(by); err != nil {
			return nil, err
		}
		if _, err := c.in.Peek(len(have) + 1); err != nil {
			return nil, err
		}
	}
}

// answer appends a frame to what will be written.
func (c *conn) answer(body []byte) error {
	c.out = binary.BigEndian.AppendUint32(c.out, uint32(len(body)))
	c.out = append(c.out, body...)
	if len(c.out) < answersAtOnce {
		return nil
	}
	return c.flush()
}

// flush writes all answers. The deadline is removed after it: its timer would
// wake an idle peer once for each PING.
func (c *conn) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	defer func() { c.out = c.out[:0] }()
	if err := c.nc.SetWriteDeadline(time.Now().Add(c.s.limits.Write)); err != nil {
		return err
	}
	if _, err := c.nc.Write(c.out); err != nil {
		return err
	}
	return c.nc.SetWriteDeadline(time.Time{})
}
