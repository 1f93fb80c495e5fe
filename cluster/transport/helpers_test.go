package transport_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/memnet"
	"github.com/lookupd/lookupd/internal/netstack"
	"github.com/lookupd/lookupd/registry"
)

const cluster = "cluster-1"

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// handler is a Handler some of whose answers a test replaces.
type handler struct {
	forward func(context.Context, *peerpb.ForwardRequest) *peerpb.ForwardResponse
	confirm func(context.Context, *peerpb.ConfirmRequest) *peerpb.ConfirmResponse
}

func (h *handler) Answer(ctx context.Context, request proto.Message) proto.Message {
	from := string(transport.From(ctx))
	switch r := request.(type) {
	case *peerpb.ForwardRequest:
		if h.forward != nil {
			return h.forward(ctx, r)
		}
		return &peerpb.ForwardResponse{Code: peerpb.Code_CODE_OK, Results: r.GetBatch(), LeaderId: from}
	case *peerpb.ConfirmRequest:
		if h.confirm != nil {
			return h.confirm(ctx, r)
		}
		return &peerpb.ConfirmResponse{Ok: true, Term: r.GetTerm()}
	case *peerpb.ReadIndexRequest:
		return &peerpb.ReadIndexResponse{Code: peerpb.Code_CODE_OK, Index: r.GetTerm() + 1}
	case *peerpb.StatusRequest:
		return &peerpb.StatusResponse{NodeId: from}
	case *peerpb.JoinRequest:
		return &peerpb.JoinResponse{Code: peerpb.Code_CODE_NOT_LEADER, LeaderId: r.GetNodeId()}
	case *peerpb.AgreeRequest:
		return &peerpb.AgreeResponse{Code: peerpb.Code_CODE_REFUSED, Reason: strings.Join(r.GetMembers(), ",")}
	case *peerpb.RemoveRequest:
		return &peerpb.RemoveResponse{Code: peerpb.Code_CODE_LEADS, LeaderId: r.GetNodeId()}
	case *peerpb.TransferRequest:
		return &peerpb.TransferResponse{Code: peerpb.Code_CODE_NO_SUCCESSOR, LeaderId: r.GetTo()}
	case *peerpb.AutopilotRequest:
		return &peerpb.AutopilotResponse{Code: peerpb.Code_CODE_OK, LeaderId: from}
	}
	return nil
}

// addresses is what peers of a test know of each other's whereabouts.
type addresses struct {
	mu sync.Mutex
	of map[registry.NodeID]string

	stack netstack.Stack // All these peers share one host.
}

// newAddresses is for peers on the kernel's sockets.
func newAddresses() *addresses {
	return &addresses{of: map[registry.NodeID]string{}, stack: netstack.Kernel}
}

// inBubble runs a test about time in parallel, on a virtual clock and a network in memory.
func inBubble(t *testing.T, test func(*testing.T, *addresses, *memnet.Network)) {
	t.Helper()
	t.Parallel()
	memnet.Run(t, func(t *testing.T, nw *memnet.Network) {
		known := newAddresses()
		known.stack = nw.Host("peers")
		test(t, known, nw)
	})
}

// expectElapsed fails the test unless the virtual time since begin is want, plus a few round trips.
func expectElapsed(t *testing.T, begin time.Time, want time.Duration, event string) {
	t.Helper()
	if got := time.Since(begin); got < want || got > want+10*time.Millisecond {
		t.Errorf("%s after %v, want %v", event, got, want)
	}
}

// listen opens a port on the peers' host.
func (a *addresses) listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := a.stack.Listen(t.Context(), net.ListenConfig{}, "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func (a *addresses) set(node registry.NodeID, addr string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.of[node] = addr
}

func (a *addresses) resolve(node registry.NodeID) (string, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	addr, ok := a.of[node]
	return addr, ok
}

// open starts a peer of cluster 1, epoch 1, and notes its address.
func (a *addresses) open(t *testing.T, node registry.NodeID, h transport.Handler, change ...func(*transport.Config)) *transport.Network {
	t.Helper()
	cfg := transport.Config{
		Node:      node,
		Epoch:     1,
		ClusterID: func() string { return cluster },
		Address:   "127.0.0.1:0",
		Stack:     a.stack,
		Resolve:   a.resolve,
		Handler:   h,
		Logger:    slog.New(slog.DiscardHandler),
	}
	for _, f := range change {
		f(&cfg)
	}
	n := transport.New(cfg)
	if err := n.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("close of %s: %v", node, err)
		}
	})
	a.set(node, n.Addr())
	return n
}

func inCluster(id string) func(*transport.Config) {
	return func(c *transport.Config) { c.ClusterID = func() string { return id } }
}

func atEpoch(epoch uint64) func(*transport.Config) {
	return func(c *transport.Config) { c.Epoch = epoch }
}

// onHost moves a peer to a host of its own.
func onHost(host *memnet.Host) func(*transport.Config) {
	return func(c *transport.Config) { c.Stack, c.Address = host, host.Addr(4162) }
}

// within returns a context for something that ought to work at once.
func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	t.Cleanup(cancel)
	return ctx
}

const soon = time.Minute

// These repeat durations of the product, so that a test notices if one changes.
const (
	handshakeTimeout = 5 * time.Second
	redialBackoff    = 100 * time.Millisecond
)

// roomFor is the Config.Room of a disk with so much space.
func roomFor(most int64) func(int64) error {
	return func(size int64) error {
		if size > most {
			return errors.New("too little free disk space")
		}
		return nil
	}
}

// dialRaw connects to n from its own host.
func dialRaw(t *testing.T, n *transport.Network) net.Conn {
	t.Helper()
	return dialFrom(t, n.Stack(), n)
}

func dialFrom(t *testing.T, host netstack.Stack, n *transport.Network) net.Conn {
	t.Helper()
	c, err := host.Dial(t.Context(), net.Dialer{}, "tcp", n.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetDeadline(time.Now().Add(soon)); err != nil {
		t.Fatal(err)
	}
	return c
}

// ends fails unless the other side closes c.
func ends(t *testing.T, c net.Conn) {
	t.Helper()
	_, err := io.Copy(io.Discard, c)
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		t.Fatal("the connection stays open")
	}
}

// call makes a call that Resp answers.
func call[Resp any, P interface {
	*Resp
	proto.Message
}](ctx context.Context, n *transport.Network, to registry.NodeID, req proto.Message) (P, error) {
	resp := P(new(Resp))
	return resp, n.Call(ctx, to, req, resp)
}

func forward(ctx context.Context, n *transport.Network, to registry.NodeID, batch string) (string, error) {
	resp, err := call[peerpb.ForwardResponse](ctx, n, to, &peerpb.ForwardRequest{Batch: []byte(batch)})
	return string(resp.GetResults()), err
}
