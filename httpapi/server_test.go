package httpapi_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/lookupd/lookupd/httpapi"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// peer is one served fakeNode.
type peer struct {
	*fakeNode
	t      testing.TB
	stack  netstack.Stack
	addr   string
	server *httpapi.Server
}

// serve opens a Server for the node; adjust may change its Config.
func serve(t testing.TB, n *fakeNode, adjust ...func(*httpapi.Config)) *peer {
	t.Helper()
	p := &peer{fakeNode: n, t: t}
	cfg := httpapi.DefaultConfig()
	cfg.Address, cfg.Version = "127.0.0.1:0", "9.8.7"
	cfg.Cluster, cfg.Sessions = n, pings{}
	// Most tests are not about access. The others use serveRemote.
	cfg.AdminCIDR = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}
	for _, f := range adjust {
		f(&cfg)
	}
	server := httpapi.New(cfg)
	if err := server.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := p.close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	p.server, p.stack, p.addr = server, cfg.Stack, server.Addr().String()
	return p
}

// on opens a server on the network of a bubble. Its clients connect over loopback, as they do on the kernel's sockets.
func on(network *memnet.Network) func(*httpapi.Config) {
	return func(c *httpapi.Config) { c.Stack = network.Host("peer") }
}

// transit exceeds the time that a few requests and their responses spend on the network of a bubble.
const transit = 2 * time.Millisecond

// wantElapsed fails unless that much time has passed in the bubble, apart from transit.
func wantElapsed(t *testing.T, since time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(since); (got - want).Abs() >= transit {
		t.Errorf("%v have passed, want %v", got, want)
	}
}

// wantWithin fails if that much time, or more, has passed in the bubble.
func wantWithin(t *testing.T, since time.Time, limit time.Duration) {
	t.Helper()
	if got := time.Since(since); got >= limit {
		t.Errorf("%v have passed, want less than %v", got, limit)
	}
}

// close closes the server, and fails the test if that hangs.
func (p *peer) close(ctx context.Context) error {
	p.t.Helper()
	var err error
	testutil.Await(p.t, func() { err = p.server.Close(ctx) }, "the server to close")
	return err
}

func serveOne(t *testing.T, adjust ...func(*httpapi.Config)) *peer {
	t.Helper()
	return serve(t, newFakeCluster(t, "a").peers[0], adjust...)
}

// answer is what came back for a request.
type answer struct {
	status int
	header http.Header
	body   string
	closed bool // closed is true if the server closes the connection after the response.
}

// do sends "METHOD target" on a connection of its own, redirects not followed.
// Headers are given as "Name: value".
func (p *peer) do(request string, headers ...string) answer {
	p.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	raw := method + " " + target + " HTTP/1.1\r\n"
	if !strings.Contains("\n"+strings.ToLower(strings.Join(headers, "\n")), "\nhost:") {
		raw += "Host: " + p.addr + "\r\n"
	}
	for _, h := range headers {
		raw += h + "\r\n"
	}
	return p.raw(raw+"\r\n", method)
}

// raw sends bytes and reads one answer.
func (p *peer) raw(bytes, method string) answer {
	p.t.Helper()
	conn := p.dial()
	defer conn.Close()
	if _, err := io.WriteString(conn, bytes); err != nil {
		p.t.Fatal(err)
	}
	return readResponse(p.t, conn, method)
}

// dial opens a connection with a deadline, so that a failing test does not hang.
func (p *peer) dial() net.Conn {
	p.t.Helper()
	conn, err := p.stack.Dial(context.Background(), net.Dialer{}, "tcp", p.addr)
	if err != nil {
		p.t.Fatal(err)
	}
	if err := conn.SetDeadline(time.Now().Add(testutil.Timeout)); err != nil {
		p.t.Fatal(err)
	}
	return conn
}

// closeWrite closes the sending side of a connection.
func closeWrite(t *testing.T, conn net.Conn) {
	t.Helper()
	if err := conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
}

func readResponse(t testing.TB, conn net.Conn, method string) answer {
	t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
	if err != nil {
		t.Fatalf("read the answer: %v", err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatalf("read the body: %v", err)
	}
	return answer{status: resp.StatusCode, header: resp.Header, body: string(body), closed: resp.Close}
}

// waitClosed fails unless the server closes the connection within the limit.
func waitClosed(t *testing.T, conn net.Conn, within time.Duration) {
	t.Helper()
	if err := conn.SetReadDeadline(time.Now().Add(within)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, conn); errors.Is(err, context.DeadlineExceeded) || isTimeout(err) {
		t.Fatalf("the connection was still open after %v", within)
	}
}

func isTimeout(err error) bool {
	var n net.Error
	return errors.As(err, &n) && n.Timeout()
}

func TestOpenNamesThePortInUse(t *testing.T) {
	t.Parallel()
	p := serveOne(t)
	cfg := httpapi.DefaultConfig()
	cfg.Address, cfg.Cluster, cfg.Sessions = p.addr, p.fakeNode, pings{}
	second := httpapi.New(cfg)
	if err := second.Open(); err == nil || !strings.Contains(err.Error(), p.addr) {
		t.Errorf("Open of a port in use: %v", err)
	}
	if err := second.Close(context.Background()); err != nil {
		t.Errorf("Close after a failed Open: %v", err)
	}
	if second.Addr() != nil {
		t.Error("Addr is set although Open failed")
	}
}

func TestCloseLetsOpenRequestsEndAndMayBeCalledTwice(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := newFakeCluster(t, "a").peers[0]
		n.slow = make(chan struct{})
		p := serve(t, n, on(network))
		conn := p.dial()
		defer conn.Close()
		if _, err := io.WriteString(conn, "GET /topics HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, n.isReading)
		closed := make(chan error, 1)
		go func() { closed <- p.server.Close(context.Background()) }()
		testutil.Eventually(t, func() error {
			c, err := p.stack.Dial(t.Context(), net.Dialer{}, "tcp", p.addr)
			if err == nil {
				c.Close()
				return errors.New("still accepts connections")
			}
			return nil
		})
		close(n.slow)
		if a := readResponse(t, conn, "GET"); a.status != http.StatusOK {
			t.Errorf("the open request ended with %d", a.status)
		}
		if err := testutil.Receive(t, closed, "the server to close"); err != nil {
			t.Errorf("Close: %v", err)
		}
		if err := p.close(context.Background()); err != nil {
			t.Errorf("second Close: %v", err)
		}
	})
}

func TestCloseIsBounded(t *testing.T) {
	t.Parallel()
	memnet.Run(t, func(t *testing.T, network *memnet.Network) {
		n := newFakeCluster(t, "a").peers[0]
		n.slow = make(chan struct{})
		p := serve(t, n, on(network), neverTimesOut) // Only Close ends the request.
		defer close(n.slow)
		conn := p.dial()
		defer conn.Close()
		if _, err := io.WriteString(conn, "GET /topics HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		testutil.Eventually(t, n.isReading)
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		if err := p.close(ctx); err != nil { // Aborting a slow request is not an error.
			t.Errorf("Close: %v", err)
		}
		waitClosed(t, conn, testutil.Timeout)
		wantElapsed(t, began, 3*time.Second)
	})
}

// readAll reads until the server closes.
func readAll(t *testing.T, conn net.Conn) string {
	t.Helper()
	b, err := io.ReadAll(conn)
	if err != nil {
		t.Fatalf("read until the end: %v after %q", err, b)
	}
	return string(b)
}
