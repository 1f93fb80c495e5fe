package front

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

// This also shows that net/http accepts a background read that returns nothing.
func TestIgnoreDisconnectAppliesToOneRequestWithoutItsBody(t *testing.T) {
	disconnected := make(chan struct{})
	s := openServer(t, func(w http.ResponseWriter, e *Exchange) {
		if e.request.URL.Path == "/wait" {
			<-e.request.Context().Done()
			close(disconnected)
			return
		}
		e.IgnoreDisconnect()
		if e.conn.ignoresDisconnect.Load() != (e.request.ContentLength == 0) {
			t.Error("want reads to be skipped only for a request without a body")
			return
		}
		body, err := io.ReadAll(e.request.Body)
		_, _ = fmt.Fprint(w, string(body), " ", errors.Join(err, e.request.Context().Err()))
	})
	conn := s.dial()
	responses := bufio.NewReader(conn)
	for _, body := range []string{"", "body", "", ""} {
		_, _ = fmt.Fprintf(conn, "GET / HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		response, err := http.ReadResponse(responses, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(response.Body); string(got) != body+" <nil>" {
			t.Fatalf("got %q for the body %q", got, body)
		}
	}
	_, _ = io.WriteString(conn, "GET /wait HTTP/1.1\r\nHost: a\r\n\r\n")
	_ = conn.Close()
	testutil.Await(t, func() { <-disconnected }, "the last request to notice the disconnect")
}

// countingDeadlines counts the read deadlines that reach a connection.
type countingDeadlines struct {
	net.Conn
	count int
}

func (c *countingDeadlines) SetReadDeadline(t time.Time) error {
	c.count++
	return c.Conn.SetReadDeadline(t)
}

func TestLazyDeadlineAppliesTheLatestOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		here, there := net.Pipe()
		defer there.Close()
		socket := &countingDeadlines{Conn: here}
		c := &lazyDeadline{Conn: socket}
		expectTimeout := func(want time.Duration) {
			t.Helper()
			begin := time.Now()
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(begin) != want {
				t.Errorf("Read returned %v after %v, want a timeout after %v", err, time.Since(begin), want)
			}
		}
		for _, timeout := range []time.Duration{time.Second, time.Hour, time.Minute} {
			_ = c.SetReadDeadline(time.Now().Add(timeout))
		}
		expectTimeout(time.Minute)
		if socket.count != 1 {
			t.Errorf("the socket got %d deadlines, want 1", socket.count)
		}

		_ = c.SetReadDeadline(time.Time{})
		time.AfterFunc(time.Hour, func() { _ = c.SetReadDeadline(time.Now()) })
		expectTimeout(time.Hour)
	})
}
