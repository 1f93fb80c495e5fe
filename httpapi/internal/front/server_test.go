package front

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/internal/secrets/secretstest"
	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testServer is an open Server that admits every request as a consumer's. The index of a barrier is its number.
type testServer struct {
	*Server
	t *testing.T
}

func openServer(t *testing.T, handle func(http.ResponseWriter, *Exchange), adjust ...func(*Config)) testServer {
	t.Helper()
	var barriers atomic.Uint64
	log := slog.New(slog.DiscardHandler)
	cfg := Config{
		Stack:     netstack.Kernel,
		Listeners: []Listener{{Address: "127.0.0.1:0"}},
		Limits:    Limits{Max: 100, MaxPerAddress: 100, Reserve: 1, MaxHeld: 100},
		Timeouts:  Timeouts{WriteTimeout: time.Hour, QueueTimeout: time.Hour, AckTimeout: time.Hour},
		Handler: func(w http.ResponseWriter, _ *http.Request, e *Exchange) {
			if shortage := e.AdmitConsumer(false); shortage != "" {
				t.Errorf("a request was refused for %q", shortage)
			}
			handle(w, e)
		},
		Barrier:   func() (cluster.ReadInfo, error) { return cluster.ReadInfo{Index: barriers.Add(1)}, nil },
		MemoryLow: func(int) bool { return false }, OnCount: func(int) {}, OnEvict: func(Shortage) {},
		Log: log, ClientLog: logring.NewThrottle(log),
	}
	for _, f := range adjust {
		f(&cfg)
	}
	s := New(cfg)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		var err error
		// The context is done by now, so Close does not wait.
		testutil.Await(t, func() { err = s.Close(t.Context()) }, "the server to close")
		if err != nil {
			t.Error(err)
		}
	})
	return testServer{s, t}
}

func (s testServer) dial() net.Conn {
	s.t.Helper()
	conn, err := net.DialTimeout("tcp", s.Addr().String(), testutil.Timeout)
	if err == nil {
		s.t.Cleanup(func() { conn.Close() })
		err = conn.SetDeadline(time.Now().Add(testutil.Timeout))
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return conn
}

// send sends a request on a new connection.
func (s testServer) send() net.Conn {
	s.t.Helper()
	conn := s.dial()
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
		s.t.Fatal(err)
	}
	return conn
}

// receive returns a response whose body has not been read.
func (s testServer) receive(conn net.Conn) *http.Response {
	s.t.Helper()
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		s.t.Fatalf("want a response, got: %v", err)
	}
	return response
}

// stallQueue simulates a lack of CPU time, until the test begins a time slice.
func (s testServer) stallQueue() {
	s.queue.mu.Lock()
	defer s.queue.mu.Unlock()
	s.queue.state = yielding
}

// awaitQueued waits until a client's request is in the stalled queue. It fails at once if the client gets a response
// instead.
func (s testServer) awaitQueued(hasResponse func() bool) {
	s.t.Helper()
	testutil.Eventually(s.t, func() error {
		if hasResponse() {
			s.t.Fatal("the server has responded, want the request to wait in the queue")
		}
		if _, n := s.Waiting(); n != 1 {
			return fmt.Errorf("%d requests wait in the queue, want 1", n)
		}
		return nil
	})
}

func respondOK(http.ResponseWriter, *Exchange) {}

func TestRequestPassesTheQueueAfterEachWait(t *testing.T) {
	for name, wait := range map[string]func(http.ResponseWriter, *Exchange){
		"barrier": func(_ http.ResponseWriter, e *Exchange) { _, _ = e.Barrier() },
		"change": func(w http.ResponseWriter, e *Exchange) {
			e.Hold(w, time.Hour, func(h Held) { h.Wait(func(context.Context) {}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openServer(t, func(w http.ResponseWriter, e *Exchange) {
				testServer{e.server, t}.stallQueue()
				wait(w, e)
			})
			conn := s.send()
			s.awaitQueued(func() bool { return tcp.HasInput(conn) })
			s.queue.beginSlice()
			s.receive(conn)
		})
	}
}

func TestTLSHandshakePassesTheQueue(t *testing.T) {
	certificate := secretstest.NewAuthority(t).Issue(t, secretstest.Host("peer.example")).TLS(t)
	s := openServer(t, respondOK, func(c *Config) { c.Certificate = func() *tls.Certificate { return &certificate } })
	s.stallQueue()
	client, result := tls.Client(s.dial(), &tls.Config{InsecureSkipVerify: true}), make(chan error, 1)
	go func() { result <- client.Handshake() }()
	s.awaitQueued(func() bool { return len(result) > 0 })
	s.queue.beginSlice()
	if err := testutil.Receive(t, result, "the handshake to end"); err != nil {
		t.Error(err)
	}
}

func TestBarriersArePrefetchedWhileRequestsQueue(t *testing.T) {
	s := openServer(t, respondOK)
	// The queue reports congestion only to a goroutine that is already waiting, which it may not be right after Open.
	testutil.Eventually(t, func() error {
		if _, ok := s.barriers.since(1); ok {
			return nil
		}
		s.stallQueue()
		conn := s.send()
		defer conn.Close()
		s.awaitQueued(func() bool { return tcp.HasInput(conn) })
		time.AfterFunc(congestedAfter, s.queue.beginSlice)
		s.receive(conn)
		return errors.New("no barrier has been prefetched")
	})
}

func TestBarrierFromBeforeTheEndOfAWaitIsNotUsed(t *testing.T) {
	s := openServer(t, func(w http.ResponseWriter, e *Exchange) {
		var ofAnotherRequest cluster.ReadInfo
		e.Hold(w, time.Hour, func(h Held) {
			h.Wait(func(context.Context) { ofAnotherRequest, _ = e.server.barriers.run(e.server.cfg.Barrier) })
		})
		if got, err := e.Barrier(); err != nil || got.Index <= ofAnotherRequest.Index {
			t.Errorf("got barrier %d (%v), want one after %d", got.Index, err, ofAnotherRequest.Index)
		}
	})
	s.receive(s.send())
}

func TestSendCompletesResponsesOfAnySize(t *testing.T) {
	for _, size := range []int{0, 1, 2 << 10, 4 << 10, 20 << 10, maxCorkedBody, maxCorkedBody + 1} {
		s := openServer(t, func(w http.ResponseWriter, e *Exchange) {
			w.Header().Set("Content-Length", strconv.Itoa(size))
			e.Send(w, make([]byte, size))
		})
		if body, err := io.ReadAll(s.receive(s.send()).Body); err != nil || len(body) != size {
			t.Errorf("got %d of %d bytes: %v", len(body), size, err)
		}
	}
}

// hugeBody is a size that exceeds the buffers of a socket.
const hugeBody = maxInFlightBytes / minInFlightBodies

func TestClientsThatDoNotReadAreClosedBeyondTheMemoryLimit(t *testing.T) {
	memory := make([]byte, 2*hugeBody) // Bodies that overlap count separately, which keeps the test small.
	var sent atomic.Int64
	s := openServer(t, func(w http.ResponseWriter, e *Exchange) { e.Send(w, memory[sent.Add(1):][:hugeBody]) })
	var unread []*http.Response
	for range minInFlightBodies + 1 {
		unread = append(unread, s.receive(s.send()))
	}
	if _, err := io.Copy(io.Discard, unread[0].Body); err == nil {
		t.Error("the oldest response was kept in memory")
	}
	if _, err := io.Copy(io.Discard, unread[1].Body); err != nil {
		t.Errorf("the next response: %v", err)
	}
}
