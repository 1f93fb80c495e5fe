package nsqconn

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	nsq "github.com/nsqio/go-nsq"
)

// testTimeout bounds each wait. Only a test that fails reaches it.
const testTimeout = 20 * time.Second

var (
	okFrame        = response("OK")
	heartbeatFrame = response("_heartbeat_")
)

func encodeFrame(kind int32, data string) string {
	header := binary.BigEndian.AppendUint32(nil, uint32(4+len(data)))
	return string(binary.BigEndian.AppendUint32(header, uint32(kind))) + data
}

func response(data string) string { return encodeFrame(nsq.FrameTypeResponse, data) }

func errorFrame(reason string) string { return encodeFrame(nsq.FrameTypeError, reason) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, event <-chan struct{}, what string) {
	t.Helper()
	select {
	case <-event:
	case <-time.After(testTimeout):
		t.Fatalf("timed out waiting until %s", what)
	}
}

// nsqdSide is the other end of a Conn. It does nothing by itself, so the test decides the order of all events.
type nsqdSide struct {
	t      *testing.T
	socket net.Conn
	reader io.Reader
	writer flushWriter
}

func newNSQDSide(t *testing.T, socket net.Conn) *nsqdSide {
	t.Helper()
	t.Cleanup(func() { _ = socket.Close() })
	must(t, socket.SetDeadline(time.Now().Add(testTimeout)))
	return &nsqdSide{t: t, socket: socket, reader: socket, writer: bufio.NewWriter(socket)}
}

func (n *nsqdSide) send(frames string) {
	n.t.Helper()
	_, err := io.WriteString(n.writer, frames)
	must(n.t, err)
	must(n.t, n.writer.Flush())
}

func (n *nsqdSide) read(size int) []byte {
	n.t.Helper()
	data := make([]byte, size)
	_, err := io.ReadFull(n.reader, data)
	must(n.t, err)
	return data
}

func (n *nsqdSide) expect(want string) {
	n.t.Helper()
	if got := string(n.read(len(want))); got != want {
		n.t.Fatalf("nsqd has received %.100q, want %.100q", got, want)
	}
}

// expectCommand reads a command that begins with a line, and returns its body.
func (n *nsqdSide) expectCommand(line string) []byte {
	n.t.Helper()
	n.expect(line + "\n")
	return n.read(int(binary.BigEndian.Uint32(n.read(4))))
}

func (n *nsqdSide) expectRequests(requests ...*request) {
	n.t.Helper()
	for _, r := range requests {
		n.expect(string(r.Command))
	}
}

func (n *nsqdSide) handshake() {
	n.t.Helper()
	n.expectCommand("  V2IDENTIFY")
	n.send(okFrame)
}

// exchangeHeartbeat returns when the Conn has processed all earlier frames, and shows that it has written nothing else.
func (n *nsqdSide) exchangeHeartbeat() {
	n.t.Helper()
	n.send(heartbeatFrame)
	n.expect("NOP\n")
}

// request is a Request with the receiving end of its Wake.
type request struct {
	Request
	conn  *Conn
	woken chan struct{}
}

func newRequest(c *Conn, topic string, command []byte) *request {
	woken := make(chan struct{}, 1)
	return &request{Request: Request{Command: command, Topic: topic, Wake: woken}, conn: c, woken: woken}
}

func (r *request) send() *request {
	r.conn.Send(&r.Request)
	r.conn.Flush()
	return r
}

// publish sends a request. A Conn does not look into the command, so any text will do.
func publish(c *Conn, topic, body string) *request {
	return newRequest(c, topic, []byte("PUB "+topic+"\n"+body)).send()
}

func ping(c *Conn) *request { return newRequest(c, "", nil).send() }

// result waits as the owner of a request does: it checks the request only after that has been woken.
func (r *request) result(t *testing.T) error {
	t.Helper()
	for {
		await(t, r.woken, "the request is done")
		if done, err := r.conn.Result(&r.Request); done {
			return err
		}
	}
}

func wantPending(t *testing.T, requests ...*request) {
	t.Helper()
	for _, r := range requests {
		if done, err := r.conn.Result(&r.Request); done {
			t.Fatalf("%.100q is done before nsqd has responded to it, with the error %v", r.Command, err)
		}
	}
}

// testConn is a Conn that runs on a real socket.
type testConn struct {
	*Conn
	nsqd   *nsqdSide
	cancel context.CancelFunc
	ended  chan struct{} // ended is closed when Run has returned.
}

// startConn returns a connection that waits for its handshake. A nil onClosed does nothing.
func startConn(t *testing.T, config *nsq.Config, onClosed func(error)) *testConn {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	defer listener.Close()
	must(t, listener.SetDeadline(time.Now().Add(testTimeout)))

	callbacks := Callbacks{OnEstablished: func() {}, OnStalled: func() {}, OnResumed: func() {}, OnClosed: onClosed}
	if onClosed == nil {
		callbacks.OnClosed = func(error) {}
	}
	config.DialTimeout = testTimeout
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	c := &testConn{
		Conn: New(listener.Addr().String(), config, &Uplink{}, callbacks), cancel: cancel, ended: make(chan struct{}),
	}
	go func() {
		defer close(c.ended)
		c.Run(ctx)
	}()
	socket, err := listener.Accept()
	must(t, err)
	c.nsqd = newNSQDSide(t, socket)
	return c
}

func establishConn(t *testing.T) *testConn {
	t.Helper()
	c := startConn(t, nsq.NewConfig(), nil)
	c.nsqd.handshake()
	return c
}

// numbers returns a text of at least size bytes in which no part repeats, so that any misplaced byte changes it.
func numbers(size int) string {
	var text strings.Builder
	for i := 0; text.Len() < size; i++ {
		text.WriteString(strconv.Itoa(i) + " ")
	}
	return text.String()
}
