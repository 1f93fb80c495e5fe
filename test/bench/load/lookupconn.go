package load

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync"
	"time"
)

// idleConnTimeout is how long go-nsq keeps an idle connection.
const idleConnTimeout = 90 * time.Second

// lookupConn is a consumer's keep-alive connection to one server. It does without http.Client, whose goroutines,
// timers and buffers for each connection would take CPU time from the peers on the same machine.
type lookupConn struct {
	from    net.Addr
	address string
	headers string // Further lines of each request, each with its CRLF.
	timeout time.Duration

	conn     net.Conn // It is nil until the first lookup, and after an error.
	lastUsed time.Time
}

// Only requests in flight hold a buffer. Those for bodies are larger than io.Discard's, which would take 40 system
// calls for a response of 300 KB.
var (
	headerReaders = sync.Pool{New: func() any { return bufio.NewReader(nil) }}
	bodyBuffers   = sync.Pool{New: func() any { return new([64 << 10]byte) }}
)

// lookup returns the header of the response to a query, and an error unless that response is a complete 200.
func (c *lookupConn) lookup(query string) (http.Header, error) {
	in := headerReaders.Get().(*bufio.Reader)
	defer headerReaders.Put(in)
	if time.Since(c.lastUsed) > idleConnTimeout {
		c.close()
	}
	deadline, reused := time.Now().Add(c.timeout), c.conn != nil
	err := c.send(query, in, deadline)
	if err != nil && reused && !errors.Is(err, os.ErrDeadlineExceeded) {
		// The server has closed the idle connection. http.Transport also repeats the request on a new one.
		c.close()
		err = c.send(query, in, deadline)
	}
	var header http.Header
	if err == nil {
		header, err = c.receive(in)
	}
	if err == nil {
		return header, nil
	}
	if _, refused := errors.AsType[*statusError](err); !refused {
		c.close()
	}
	return nil, fmt.Errorf("lookup of %s: %w", query, err)
}

// send connects if necessary, writes a request, and waits until the first byte of the response is in the reader.
func (c *lookupConn) send(query string, in *bufio.Reader, deadline time.Time) error {
	if c.conn == nil {
		dialer := net.Dialer{Deadline: deadline, LocalAddr: c.from, KeepAlive: -1}
		conn, err := dialer.Dial("tcp", c.address)
		if err != nil {
			return err
		}
		c.conn = conn
	}
	if err := c.conn.SetDeadline(deadline); err != nil {
		return err
	}
	_, err := fmt.Fprintf(c.conn, "GET /lookup?%s HTTP/1.1\r\nHost: %s\r\n%s\r\n", query, c.address, c.headers)
	if err != nil {
		return err
	}
	in.Reset(c.conn)
	_, err = in.Peek(1)
	return err
}

// receive reads a response and discards its body.
func (c *lookupConn) receive(in *bufio.Reader) (http.Header, error) {
	response, err := http.ReadResponse(in, nil)
	if err != nil {
		return nil, err
	}
	c.lastUsed = time.Now()
	if response.Close {
		defer c.close()
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, readStatusError(response)
	}
	buffer := bodyBuffers.Get().(*[64 << 10]byte)
	defer bodyBuffers.Put(buffer)
	// The wrapper hides the ReadFrom method of io.Discard, which would ignore the buffer.
	_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, response.Body, buffer[:])
	return response.Header, err
}

func (c *lookupConn) close() {
	if c.conn != nil {
		_ = c.conn.Close()
		c.conn = nil
	}
}
