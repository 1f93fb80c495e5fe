package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/v1"
)

// answerTimeout is far above the 800 ms within which every command is answered, and above the time
// for which a busy machine stands still.
const answerTimeout = 30 * time.Second

// v1Conn speaks V1 byte for byte, also what no proper client would say.
type v1Conn struct{ *v1.Conn }

func dialV1(address string) (*v1Conn, error) {
	conn, err := v1.Dial(context.Background(), address, answerTimeout)
	if err != nil {
		return nil, err
	}
	return &v1Conn{conn}, nil
}

func newV1Conn(conn net.Conn) *v1Conn { return &v1Conn{v1.New(conn, answerTimeout)} }

func (c *v1Conn) send(text string) error              { return c.Send(text) }
func (c *v1Conn) frame() (string, error)              { return c.Answer() }
func (c *v1Conn) call(command string) (string, error) { return c.Call(command) }

// ended returns nil if the server closes the connection without another byte.
func (c *v1Conn) ended() error {
	if err := c.SetReadDeadline(time.Now().Add(answerTimeout)); err != nil {
		return err
	}
	b, err := c.In.ReadByte()
	switch {
	case err == nil:
		return fmt.Errorf("byte %q where the connection should end", b)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("connection is still open")
	}
	return nil // EOF, or a reset when the server had unread input
}

// identifyCommand frames an IDENTIFY body.
func identifyCommand(body string) string { return v1.Identify(body) }

// fakePort is the TCP port of fake nsqds.
const fakePort = 4150

func fakeID(host string) string { return producerID(host, fakePort) }

// fakeNSQD opens a connection that has said IDENTIFY for host:4150.
func fakeNSQD(t testing.TB, address, host string) *v1Conn {
	t.Helper()
	c, err := dialV1(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.identify(host, fakePort); err != nil {
		t.Fatal(err)
	}
	return c
}

// identify begins the session of a producer.
func (c *v1Conn) identify(host string, port int) error {
	return c.Identify(host, host, "1.3.0", port, port+1)
}

// ok is call that wants OK.
func (c *v1Conn) ok(command string) error {
	answer, err := c.call(command)
	if strings.HasPrefix(answer, "E_UNAVAILABLE") {
		err = fmt.Errorf("%w: %s", errNoQuorum, answer)
	} else if err == nil && answer != "OK" {
		err = fmt.Errorf("answer %q", answer)
	}
	if err != nil {
		return fmt.Errorf("%q: %w, want OK", command, err)
	}
	return nil
}

// commit sends a command that must get OK. It retries E_UNAVAILABLE.
func (c *v1Conn) commit(ctx context.Context, command string) error {
	return retryNoQuorum(ctx, func() error { return c.ok(command) })
}

// pinging is a connection that PINGs, as an nsqd does, until the test ends.
type pinging struct {
	mu   sync.Mutex // one command at a time
	conn *v1Conn
}

// pingEvery starts it. A PING that fails fails the test.
func (c *v1Conn) pingEvery(t testing.TB, every time.Duration) *pinging {
	t.Helper()
	p := &pinging{conn: c}
	ctx, cancel := context.WithCancel(context.Background())
	var wait sync.WaitGroup
	t.Cleanup(func() { cancel(); wait.Wait() })
	wait.Go(func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if answer, err := p.call("PING\n"); err != nil || answer != "OK" {
				t.Errorf("PING from %v: %q %v, want OK", c.LocalAddr(), answer, err)
				return
			}
		}
	})
	return p
}

func (p *pinging) call(command string) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.conn.call(command)
}

func (p *pinging) mustCall(t testing.TB, command string) {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn.mustCall(t, command)
}

// mustCall fails the test if commit fails.
func (c *v1Conn) mustCall(t testing.TB, command string) {
	t.Helper()
	if err := c.commit(within(t, patience), command); err != nil {
		t.Fatal(err)
	}
}

// httpAnswer is what a raw request got. The names of its headers are spelt as they
// were sent, so that Get finds none that a client would miss which minds the case.
type httpAnswer struct {
	status int
	header http.Header
	body   string
}

// rawHTTP sends "METHOD target" as it stands, which net/http's client would
// refuse or change for some targets.
func rawHTTP(address, request string) (httpAnswer, error) {
	return exchange(address, fmt.Sprintf("%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", request, address))
}

// exchange sends a whole request, byte for byte, and reads the answer.
func exchange(address, request string) (httpAnswer, error) {
	conn, err := net.DialTimeout("tcp", address, answerTimeout)
	if err != nil {
		return httpAnswer{}, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(answerTimeout)); err != nil {
		return httpAnswer{}, err
	}
	if _, err := io.WriteString(conn, request); err != nil {
		return httpAnswer{}, err
	}
	var sent strings.Builder
	method, _, _ := strings.Cut(request, " ")
	response, err := http.ReadResponse(bufio.NewReader(io.TeeReader(conn, &sent)), &http.Request{Method: method})
	if err != nil {
		return httpAnswer{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	head, _, _ := strings.Cut(sent.String(), "\r\n\r\n")
	header := http.Header{}
	for _, line := range strings.Split(head, "\r\n")[1:] {
		name, value, _ := strings.Cut(line, ": ")
		header[name] = append(header[name], value)
	}
	return httpAnswer{status: response.StatusCode, header: header, body: string(body)}, err
}
