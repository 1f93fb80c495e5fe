package transport_test

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/rpc"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

func pair(t *testing.T, there *handler) (a *transport.Network, known *addresses) {
	t.Helper()
	known = newAddresses()
	known.open(t, "b-00000002", there)
	return known.open(t, "a-00000001", &handler{}), known
}

func TestEveryCall(t *testing.T) {
	a, _ := pair(t, &handler{})
	const b = registry.NodeID("b-00000002")
	ctx := within(t, soon)

	if got, err := forward(ctx, a, b, "batch"); err != nil || got != "batch" {
		t.Fatalf("forward: %q, %v", got, err)
	}
	if r, err := call[peerpb.ReadIndexResponse](ctx, a, b, &peerpb.ReadIndexRequest{Term: 4}); err != nil || r.GetIndex() != 5 {
		t.Fatalf("read index: %v, %v", r, err)
	}
	if r, err := call[peerpb.ConfirmResponse](ctx, a, b, &peerpb.ConfirmRequest{Term: 4}); err != nil || !r.GetOk() || r.GetTerm() != 4 {
		t.Fatalf("confirm: %v, %v", r, err)
	}
	if r, err := call[peerpb.RemoveResponse](ctx, a, b, &peerpb.RemoveRequest{NodeId: "x"}); err != nil || r.GetLeaderId() != "x" {
		t.Fatalf("remove: %v, %v", r, err)
	}
	if r, err := call[peerpb.TransferResponse](ctx, a, b, &peerpb.TransferRequest{To: "x"}); err != nil || r.GetLeaderId() != "x" {
		t.Fatalf("transfer: %v, %v", r, err)
	}
	if r, err := call[peerpb.AutopilotResponse](ctx, a, b, &peerpb.AutopilotRequest{}); err != nil || r.GetLeaderId() != "a-00000001" {
		t.Fatalf("autopilot: %v, %v", r, err)
	}
	if r, err := call[peerpb.StatusResponse](ctx, a, b, &peerpb.StatusRequest{}); err != nil || r.GetNodeId() != "a-00000001" {
		t.Fatalf("status does not know who asks: %v, %v", r, err)
	}
	if r, err := call[peerpb.JoinResponse](ctx, a, b, &peerpb.JoinRequest{NodeId: "x"}); err != nil || r.GetLeaderId() != "x" {
		t.Fatalf("join: %v, %v", r, err)
	}
	if r, err := call[peerpb.AgreeResponse](ctx, a, b, &peerpb.AgreeRequest{Members: []string{"x", "y"}}); err != nil || r.GetReason() != "x,y" {
		t.Fatalf("agree: %v, %v", r, err)
	}
}

func TestCallToSelf(t *testing.T) {
	a := newAddresses().open(t, "a-00000001", &handler{})
	r, err := call[peerpb.JoinResponse](within(t, soon), a, "a-00000001", &peerpb.JoinRequest{NodeId: "a-00000001"})
	if err != nil || r.GetLeaderId() != "a-00000001" {
		t.Fatalf("got %v, %v", r, err)
	}
}

func TestConcurrentCalls(t *testing.T) {
	const calls = 2000
	all := make(chan struct{})
	var mu sync.Mutex
	arrived := 0
	a, _ := pair(t, &handler{forward: func(ctx context.Context, r *peerpb.ForwardRequest) *peerpb.ForwardResponse {
		mu.Lock()
		if arrived++; arrived == calls {
			close(all)
		}
		mu.Unlock()
		select {
		case <-all:
		case <-ctx.Done():
		}
		return &peerpb.ForwardResponse{Results: r.GetBatch()}
	}})
	ctx := within(t, 2*soon)
	errs := make(chan error, calls)
	for i := range calls {
		go func() {
			want := fmt.Sprint("batch ", i)
			got, err := forward(ctx, a, "b-00000002", want)
			if err == nil && got != want {
				err = fmt.Errorf("got %q, want %q", got, want)
			}
			errs <- err
		}()
	}
	for range calls {
		if err := <-errs; err != nil {
			t.Fatal(err)
		}
	}
}

func TestLargeMessages(t *testing.T) {
	a, _ := pair(t, &handler{})
	batch := strings.Repeat("x", 4<<20)
	if got, err := forward(within(t, soon), a, "b-00000002", batch); err != nil || got != batch {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
}

// TestLossDuringCall: whoever does not know whether a batch was proposed must
// not be told that it was not.
func TestLossDuringCall(t *testing.T) {
	for name, lose := range map[string]func(a, b *transport.Network) error{
		"the other side stops": func(_, b *transport.Network) error { return b.Close() },
		"we stop":              func(a, _ *transport.Network) error { return a.Close() },
		"connections closed here": func(a, _ *transport.Network) error {
			a.CloseConnections("b-00000002")
			return nil
		},
		"connections closed there": func(_, b *transport.Network) error {
			b.CloseConnections("a-00000001")
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			known := newAddresses()
			serving, ended := make(chan struct{}), make(chan struct{})
			a := known.open(t, "a-00000001", &handler{})
			b := known.open(t, "b-00000002", &handler{
				forward: func(ctx context.Context, _ *peerpb.ForwardRequest) *peerpb.ForwardResponse {
					close(serving)
					<-ctx.Done()
					close(ended)
					return &peerpb.ForwardResponse{}
				},
			})
			result := make(chan error, 1)
			go func() {
				_, err := forward(within(t, soon), a, "b-00000002", "x")
				result <- err
			}()
			<-serving
			if err := lose(a, b); err != nil {
				t.Fatal(err)
			}
			<-ended // the handler is told
			err := <-result
			if !errors.Is(err, transport.ErrUnknownOutcome) || errors.Is(err, transport.ErrUnreachable) {
				t.Fatalf("got %v", err)
			}
		})
	}
}

func TestUnreachable(t *testing.T) {
	known := newAddresses()
	a := known.open(t, "a-00000001", &handler{})
	known.set("b-00000002", testutil.FreeAddress(t))
	ctx := within(t, soon)
	for _, to := range []registry.NodeID{"b-00000002", "unknown-00000003"} {
		if _, err := forward(ctx, a, to, "x"); !errors.Is(err, transport.ErrUnreachable) || errors.Is(err, transport.ErrUnknownOutcome) {
			t.Fatalf("%s: got %v", to, err)
		}
	}
}

func TestFailedDialIsNotTriedAgainAtOnce(t *testing.T) {
	for name, retry := range map[string]func(*transport.Network){
		"after the backoff": func(*transport.Network) { time.Sleep(time.Millisecond) },
		"at a new address":  func(a *transport.Network) { a.CloseConnections(nodeB) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
				a, ctx := known.open(t, nodeA, &handler{}), within(t, soon)
				if _, err := forward(ctx, a, nodeB, "x"); !errors.Is(err, transport.ErrUnreachable) {
					t.Fatalf("got %v", err)
				}
				known.open(t, nodeB, &handler{})
				time.Sleep(redialBackoff - time.Millisecond)
				if _, err := forward(ctx, a, nodeB, "x"); !errors.Is(err, transport.ErrUnreachable) {
					t.Fatalf("during the backoff: got %v", err)
				}
				retry(a)
				if _, err := forward(ctx, a, nodeB, "x"); err != nil {
					t.Fatalf("got %v", err)
				}
			})
		})
	}
}

func redialAtNewAddress(t *testing.T) {
	known := newAddresses()
	a := known.open(t, "a-00000001", &handler{})
	for epoch := range uint64(3) {
		b := known.open(t, "b-00000002", &handler{}, atEpoch(epoch+1))
		testutil.Eventually(t, func() error {
			_, err := forward(within(t, soon), a, "b-00000002", "x")
			return err
		})
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCallEndsWithItsContext(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		told := make(chan time.Duration, 1)
		known.open(t, nodeB, &handler{
			forward: func(ctx context.Context, _ *peerpb.ForwardRequest) *peerpb.ForwardResponse {
				deadline, _ := ctx.Deadline()
				told <- time.Until(deadline)
				<-ctx.Done()
				return &peerpb.ForwardResponse{}
			},
		})
		a := known.open(t, nodeA, &handler{})
		const short = 300 * time.Millisecond
		begin := time.Now()
		// Whether the answer or the deadline comes first is open.
		if _, err := forward(within(t, short), a, nodeB, "x"); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		expectElapsed(t, begin, short, "the call has returned")
		if d := testutil.Receive(t, told, "the first call"); d > short {
			t.Fatalf("the handler was given %v", d)
		}

		ctx, cancel := context.WithCancel(t.Context())
		result := make(chan error, 1)
		go func() {
			_, err := forward(ctx, a, nodeB, "x")
			result <- err
		}()
		testutil.Receive(t, told, "the second call")
		cancel()
		if err := <-result; !errors.Is(err, context.Canceled) || !errors.Is(err, transport.ErrUnknownOutcome) {
			t.Fatalf("got %v", err)
		}
		if _, err := forward(ctx, a, nodeB, "x"); !errors.Is(err, transport.ErrUnreachable) {
			t.Fatalf("nothing was sent, but got %v", err)
		}
		// The connection outlives a call that was given up.
		if _, err := call[peerpb.ConfirmResponse](within(t, soon), a, nodeB, &peerpb.ConfirmRequest{}); err != nil {
			t.Fatal(err)
		}
	})
}

// A peer that a signal has stopped keeps its connections open, and responds to nothing.
func TestHungPeer(t *testing.T) {
	inBubble(t, func(t *testing.T, known *addresses, _ *memnet.Network) {
		const callTimeout, responseGrace = 30 * time.Second, 5 * time.Second
		a := known.open(t, nodeA, &handler{})
		addr, shaken := shakesHands(t, known)
		known.set(nodeB, addr)
		for range 2 {
			begin := time.Now()
			if _, err := forward(t.Context(), a, nodeB, "x"); !errors.Is(err, transport.ErrUnknownOutcome) {
				t.Fatalf("got %v", err)
			}
			expectElapsed(t, begin, callTimeout, "the call has returned")
			testutil.Receive(t, shaken, "a new connection")
			time.Sleep(responseGrace - time.Millisecond)
			before := len(a.Connections())
			time.Sleep(2 * time.Millisecond)
			if after := len(a.Connections()); before != 1 || after != 0 {
				t.Fatalf("%d connections were open before the grace has ended, and %d after it", before, after)
			}
		}
	})
}

// Only the kernel's sockets have buffers that fill up.
func TestCallReturnsWhileItsRequestIsBlocked(t *testing.T) {
	t.Parallel()
	known := newAddresses()
	a := known.open(t, nodeA, &handler{})
	addr, shaken := shakesHands(t, known)
	known.set(nodeB, addr)
	batch := strings.Repeat("x", 1<<20)
	for sent := 0; sent < 16; {
		begin := time.Now()
		_, err := forward(within(t, 20*time.Millisecond), a, nodeB, batch)
		if took := time.Since(begin); took >= 5*time.Second { // The connection would be closed by then.
			t.Fatalf("a call of 20 ms took %v", took)
		}
		if errors.Is(err, transport.ErrUnknownOutcome) {
			sent++
		} else if !errors.Is(err, transport.ErrUnreachable) {
			t.Fatalf("got %v", err)
		}
	}
	testutil.Receive(t, shaken, "a connection")
}

// TestGivenUpCallIsFreedByItsAnswer: a leader that confirms its term waits for
// a majority only and gives the other calls up, thousands a second.
func TestGivenUpCallIsFreedByItsAnswer(t *testing.T) {
	const calls = 100
	arrived, answers := make(chan struct{}, calls), make(chan struct{})
	a, _ := pair(t, &handler{confirm: func(context.Context, *peerpb.ConfirmRequest) *peerpb.ConfirmResponse {
		arrived <- struct{}{}
		<-answers // although the caller has left, as a slow one does
		return &peerpb.ConfirmResponse{}
	}})
	var freed atomic.Int32
	ctx, cancel := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for range calls {
		callers.Go(func() {
			req := &peerpb.ConfirmRequest{ClusterId: strings.Repeat("x", 100)}
			runtime.AddCleanup(req, func(struct{}) { freed.Add(1) }, struct{}{})
			if _, err := call[peerpb.ConfirmResponse](ctx, a, "b-00000002", req); !errors.Is(err, transport.ErrUnknownOutcome) {
				t.Errorf("got %v", err)
			}
		})
	}
	for range calls {
		<-arrived
	}
	cancel()
	callers.Wait()
	close(answers)
	testutil.Eventually(t, func() error {
		runtime.GC()
		if n := freed.Load(); n < calls*9/10 {
			return fmt.Errorf("%d of %d calls were freed", n, calls)
		}
		return nil
	})
}

// shakesHands tells of each connection on which it shook hands.
func shakesHands(t *testing.T, known *addresses) (addr string, shaken <-chan struct{}) {
	t.Helper()
	l := known.listen(t)
	each, done := make(chan struct{}, 100), make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			defer func() { _ = c.Close() }() // at the end of the test
			if _, err := transport.ReadHello(c); err != nil {
				continue // its dialler has stopped
			}
			if err := transport.WriteWelcome(c, &peerpb.Welcome{
				Protocol: 1, ClusterId: cluster, NodeId: "b-00000002", Epoch: 1, RunId: runID('b'),
			}); err != nil {
				continue
			}
			each <- struct{}{}
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	return l.Addr().String(), each
}

// rawCalls opens a connection for calls, as a peer that then sends what it likes.
func rawCalls(t *testing.T, n *transport.Network) net.Conn {
	t.Helper()
	w, conn := greetOn(t, n, func(*peerpb.Hello) {})
	if w.GetRefusal() != peerpb.Refusal_REFUSAL_NONE {
		t.Fatal(w)
	}
	return conn
}

// takenOnTrust is what package gob allocates for a length that nothing follows.
const takenOnTrust = 10 << 20

// TestBytesAfterHandshake: a peer's connection that sends nonsense is closed, and
// what it says of lengths takes little memory.
func TestBytesAfterHandshake(t *testing.T) {
	n := newAddresses().open(t, "a-00000001", &handler{})
	for name, sent := range map[string]string{
		"R4 4 GB":    "\xfc\xff\xff\xff\xff" + strings.Repeat("x", 1000), // a length as package gob writes it
		"R4 2^63":    "\xf8\x80\x00\x00\x00\x00\x00\x00\x00" + strings.Repeat("x", 1000),
		"R4 garbage": strings.Repeat("garbage", 1000),
	} {
		t.Run(name, func(t *testing.T) {
			conn := rawCalls(t, n)
			before := allocated()
			// Both fail if the peer has closed already.
			_, _ = io.WriteString(conn, sent)
			_ = conn.(*net.TCPConn).CloseWrite()
			ends(t, conn)
			if used := allocated() - before; used > takenOnTrust+1<<20 {
				t.Errorf("%d bytes allocated for %d received", used, len(sent))
			}
		})
	}
}

// TestDecoderPanicEndsOnlyTheConnection sends a value of an undefined type twice, which makes encoding/gob panic.
func TestDecoderPanicEndsOnlyTheConnection(t *testing.T) {
	started := make(chan struct{})
	var finished atomic.Bool
	n := newAddresses().open(t, "a-00000001", &handler{
		forward: func(ctx context.Context, _ *peerpb.ForwardRequest) *peerpb.ForwardResponse {
			close(started)
			<-ctx.Done()
			time.Sleep(50 * time.Millisecond) // A Close that does not wait returns during this time.
			finished.Store(true)
			return &peerpb.ForwardResponse{}
		},
	})
	conn := rawCalls(t, n)
	out := gob.NewEncoder(conn)
	body := struct {
		Timeout time.Duration
		Type    string
	}{time.Hour, "lookupd.peer.v1.ForwardRequest"}
	if err := errors.Join(out.Encode(rpc.Request{ServiceMethod: "Peer.Call"}), out.Encode(body)); err != nil {
		t.Fatal(err)
	}
	<-started
	for range 2 {
		err := out.Encode(rpc.Request{ServiceMethod: "Peer.Unknown"})
		if _, writeErr := io.WriteString(conn, "\x04\xff\xf0\x00\x00"); err != nil || writeErr != nil {
			t.Fatal(err, writeErr)
		}
	}
	_ = conn.(*net.TCPConn).CloseWrite() // It fails if the peer has closed already.
	ends(t, conn)
	if err := n.Close(); err != nil || !finished.Load() {
		t.Errorf("Close returned %v; the handler had finished: %t", err, finished.Load())
	}
}

func TestCallsThatAreRejected(t *testing.T) {
	n := newAddresses().open(t, "a-00000001", &handler{})
	client := rpc.NewClient(rawCalls(t, n))
	defer client.Close()
	type request struct {
		Type    string
		Message []byte
	}
	for name, c := range map[string]struct {
		method string
		sent   any
	}{
		"R4 unknown method":     {"Peer.Nothing", request{}},
		"R4 unknown call":       {"Peer.Call", request{Type: "lookupd.peer.v1.NothingRequest"}},
		"R4 no request":         {"Peer.Call", request{Type: "lookupd.peer.v1.ForwardResponse"}},
		"R4 unreadable message": {"Peer.Call", request{"lookupd.peer.v1.ForwardRequest", []byte("\xff\xff\xff")}},
		"R4 no message":         {"Peer.Call", "text"},
	} {
		var rejected rpc.ServerError
		if err := client.Call(c.method, c.sent, new([]byte)); !errors.As(err, &rejected) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOpenAndClose(t *testing.T) {
	known := newAddresses()
	a := known.open(t, "a-00000001", &handler{})
	if a.AdvertiseAddr() != a.Addr() || a.Addr() == "127.0.0.1:0" {
		t.Fatalf("listens on %s, advertises %s", a.Addr(), a.AdvertiseAddr())
	}
	if err := a.Open(); err == nil {
		t.Fatal("opened twice")
	}
	cfg := transport.Config{
		Node: "b-00000002", ClusterID: func() string { return cluster }, Resolve: known.resolve,
		Handler: &handler{}, Logger: slog.New(slog.DiscardHandler),
		Address: a.Addr(), Advertise: "example.com:4162",
	}
	b := transport.New(cfg)
	if err := b.Open(); err == nil || !strings.Contains(err.Error(), a.Addr()) {
		t.Fatalf("on a port in use: %v", err)
	}
	if b.AdvertiseAddr() != "example.com:4162" || b.Addr() != "" || b.Transport() != nil {
		t.Fatal("not open, but has an address")
	}
	for range 2 {
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Open(); !errors.Is(err, transport.ErrClosed) {
		t.Fatalf("got %v", err)
	}
	if _, err := forward(within(t, soon), b, "a-00000001", "x"); !errors.Is(err, transport.ErrUnreachable) {
		t.Fatalf("got %v", err)
	}
}

// ErrRejected tells the caller that its request had no effect.
func TestCallIsRejectedOnlyIfItWasNotExecuted(t *testing.T) {
	t.Parallel()
	known := newAddresses()
	known.open(t, nodeB, &handler{forward: func(context.Context, *peerpb.ForwardRequest) *peerpb.ForwardResponse {
		return &peerpb.ForwardResponse{LeaderId: "\xff"} // Protobuf cannot encode invalid UTF-8.
	}})
	a := known.open(t, nodeA, &handler{})
	err := a.Call(within(t, soon), nodeB, &peerpb.Hello{}, &peerpb.Welcome{})
	if !errors.Is(err, transport.ErrRejected) {
		t.Errorf("an unknown request: got %v, want ErrRejected", err)
	}
	if _, err := forward(within(t, soon), a, nodeB, "x"); !errors.Is(err, transport.ErrUnknownOutcome) {
		t.Errorf("a response that cannot be sent: got %v, want ErrUnknownOutcome", err)
	}
}
