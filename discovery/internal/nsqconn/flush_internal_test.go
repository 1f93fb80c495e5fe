package nsqconn

import (
	"bufio"
	"crypto/rand"
	"net"
	"runtime"
	"testing"
	"testing/synctest"

	nsq "github.com/nsqio/go-nsq"
)

// newConnWithoutWriter returns an established Conn on a real socket. Whatever its nsqd receives, Flush has written.
func newConnWithoutWriter(t *testing.T) (*Conn, *nsqdSide) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	client, err := net.Dial("tcp", listener.Addr().String())
	must(t, err)
	t.Cleanup(func() { _ = client.Close() })
	server, err := listener.Accept()
	must(t, err)

	c := New("", nsq.NewConfig(), &Uplink{}, Callbacks{OnStalled: func() {}})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true // This ends the checks of the progress.
	s := &socket{Conn: client}
	c.stream = &stream{socket: s, writer: bufio.NewWriter(s)}
	return c, newNSQDSide(t, server)
}

func TestFlushWritesOnlyALoneSmallMessageItself(t *testing.T) {
	t.Parallel()
	c, nsqd := newConnWithoutWriter(t)
	lone := publish(c, "a", "lone")
	if runtime.GOOS == "linux" { // Elsewhere, the writer has to flush the backlog.
		nsqd.expectRequests(lone)
		if len(c.writeDue) > 0 {
			t.Error("a lone message has woken the writer")
		}
	}

	for name, send := range map[string]func(*Conn) *request{
		"a large message": func(c *Conn) *request { return publish(c, "a", numbers(LargeSize)) },
		"a ping":          ping,
		"a second message": func(c *Conn) *request {
			publish(c, "a", "first")
			return publish(c, "a", "second")
		},
	} {
		c, _ := newConnWithoutWriter(t)
		r := send(c)
		isQueued := len(c.queued) == 1 && c.queued[0] == &r.Request
		if !isQueued || len(c.writeDue) == 0 {
			t.Errorf("%s has not been left to the writer", name)
		}
	}
}

func TestFlushNeitherBlocksNorDamagesAMessageIfTheSocketIsFull(t *testing.T) {
	t.Parallel()
	forEachHandshake(t, func(t *testing.T, c *testConn, negotiate func()) {
		negotiate()
		must(t, ping(c.Conn).result(t))
		must(t, c.stream.socket.Conn.(*net.TCPConn).SetWriteBuffer(LargeSize))

		var filler []byte
		var r *request
		returned := make(chan struct{})
		go func() {
			defer close(returned)
			c.writeMu.Lock()
			for hasRoom := true; hasRoom; {
				command := make([]byte, LargeSize-1)
				rand.Read(command) // Compression must not shrink it.
				filler = append(filler, command...)
				hasRoom = c.stream.tryWrite(command)
			}
			c.writeMu.Unlock()
			r = publish(c.Conn, "a", "lone")
		}()
		await(t, returned, "Flush has returned")

		c.nsqd.expect(string(filler))
		c.nsqd.expectRequests(r)
		c.nsqd.send(okFrame)
		must(t, r.result(t))
		c.nsqd.exchangeHeartbeat()
	})
}

func TestNonblockingWriteDoesNotOvertakeTheBacklog(t *testing.T) {
	t.Parallel()
	c, nsqd := newConnWithoutWriter(t)
	s := c.stream.socket
	s.backlog = []byte("first ") // The kernel has got room since it left these bytes.
	if c.stream.tryWrite([]byte("second")) {
		t.Error("the write counts as complete")
	}
	must(t, s.flushBacklog())
	nsqd.expect("first second")
	if got, want := s.sent.Load(), int64(len("first second")); got != want {
		t.Errorf("%d bytes count as sent, want %d", got, want)
	}
}

func TestFlushDoesNotWaitForTheResponseToAHeartbeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newPipedConn(t)
		c.nsqd.send(heartbeatFrame)
		c.nsqd.expect("NO") // The writer is now blocked in the middle of the command.
		r := publish(c.Conn, "a", "lone")
		c.nsqd.expect("P\n")
		c.nsqd.expectRequests(r)
	})
}
