package transport_test

import (
	"errors"
	"net"
	"net/rpc"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/testutil"
)

// releasedPeer is the peer port of another release. It responds to every call with its status.
type releasedPeer struct {
	protocol         uint32
	cluster, version string
	epoch            uint64
}

// Call is called by net/rpc.
func (p releasedPeer) Call(_ *struct{ Timeout time.Duration }, out *[]byte) (err error) {
	*out, err = proto.Marshal(&peerpb.StatusResponse{Version: p.version})
	return err
}

// listen serves as nodeB, and returns the address.
func (p releasedPeer) listen(t *testing.T) string {
	t.Helper()
	return p.serve(t).Addr().String()
}

// serve is like listen, for a peer that the test stops.
func (p releasedPeer) serve(t *testing.T) net.Listener {
	t.Helper()
	server := rpc.NewServer()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err = errors.Join(err, server.RegisterName("Peer", p)); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			defer c.Close()
			welcome := &peerpb.Welcome{
				Protocol: p.protocol, ClusterId: p.cluster, NodeId: nodeB, Epoch: p.epoch, RunId: runID(byte(p.epoch)),
			}
			if h, err := transport.ReadHello(c); err != nil || h.MinProtocol > 1 || h.MaxProtocol < p.protocol {
				welcome.Refusal = peerpb.Refusal_REFUSAL_PROTOCOL_VERSION
			}
			if transport.WriteWelcome(c, welcome) == nil {
				wg.Go(func() { server.ServeConn(c) })
			}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		wg.Wait()
	})
	return l
}

// dial opens a Raft connection to n.
func (p releasedPeer) dial(t *testing.T, n *transport.Network) (*peerpb.Welcome, net.Conn) {
	t.Helper()
	return greetOn(t, n, func(h *peerpb.Hello) {
		h.Kind, h.MaxProtocol, h.Epoch, h.RunId = peerpb.Kind_KIND_RAFT, p.protocol, p.epoch, runID(byte(p.epoch))
	})
}

func statusOfB(t *testing.T, n *transport.Network) error {
	t.Helper()
	_, err := call[peerpb.StatusResponse](within(t, soon), n, nodeB, &peerpb.StatusRequest{})
	return err
}

func TestWhichPeerIsTooOld(t *testing.T) {
	for name, tt := range map[string]struct {
		protocol         uint32
		cluster, version string
		want             string // The version that the error names.
	}{
		"0.5.4":                          {1, cluster, "0.5.4+438a961", "0.5.4+438a961"},
		"an early build":                 {1, cluster, "v0.1.0", "v0.1.0"},
		"0.6.0":                          {1, cluster, "0.6.0+492a8ed", ""},
		"a custom build of 0.6.0":        {1, cluster, "0.6.0-custom", ""},
		"a version that is no number":    {1, cluster, "custom", ""},
		"a starting peer":                {1, cluster, "", ""},
		"the protocol overrides version": {transport.ThisProtocol, cluster, "0.0.1-custom", ""},
		"below the minimum":              {0, cluster, "", "protocol 0"},
		"0.5.4 of another cluster":       {1, "other", "0.5.4", ""},
		"below it, of another cluster":   {0, "other", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			book := newAddresses()
			book.set(nodeB, releasedPeer{tt.protocol, tt.cluster, tt.version, 1}.listen(t))
			err := statusOfB(t, book.open(t, "a-00000001", &handler{}))
			var got string
			if old, ok := errors.AsType[*transport.OldPeerError](err); ok {
				got = old.Version
			} else if (err == nil) != (tt.cluster == cluster) {
				t.Fatalf("the call returns %v", err)
			}
			if got != tt.want {
				t.Errorf("got %v, want the old version %q", err, tt.want)
			}
		})
	}
}

func TestOldPeerIsRefusedUntilItRestarts(t *testing.T) {
	book, old := newAddresses(), releasedPeer{1, cluster, "0.5.4", 1}
	listener := old.serve(t)
	book.set(nodeB, listener.Addr().String())
	n := book.open(t, "a-00000001", &handler{})
	isOld := func(err error) bool { return errors.As(err, new(*transport.OldPeerError)) }

	welcome, conn := old.dial(t, n)
	if welcome.Refusal != peerpb.Refusal_REFUSAL_NONE || welcome.Protocol != 1 {
		t.Fatalf("a peer whose version is unknown gets %v", welcome)
	}
	if err := statusOfB(t, n); !isOld(err) {
		t.Fatalf("the status request returns %v", err)
	}
	ends(t, conn)
	if welcome, _ := old.dial(t, n); welcome.Refusal != peerpb.Refusal_REFUSAL_PROTOCOL_VERSION {
		t.Errorf("its next connection gets %v", welcome)
	}
	if _, err := forward(within(t, soon), n, nodeB, ""); !isOld(err) || !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("a call returns %v", err)
	}

	if err := listener.Close(); err != nil {
		t.Fatal(err)
	}
	book.set(nodeB, testutil.FreeAddress(t))
	time.Sleep(redialBackoff)
	if err := statusOfB(t, n); err == nil || isOld(err) {
		t.Errorf("after it has stopped, a call returns %v", err)
	}
	upgraded := releasedPeer{1, cluster, "0.6.0", 2}
	book.set(nodeB, upgraded.listen(t))
	time.Sleep(redialBackoff)
	if welcome, _ := upgraded.dial(t, n); welcome.Refusal != peerpb.Refusal_REFUSAL_NONE {
		t.Errorf("after its upgrade, it gets %v", welcome)
	}
	if err := statusOfB(t, n); err != nil {
		t.Errorf("after its upgrade, a call returns %v", err)
	}
}
