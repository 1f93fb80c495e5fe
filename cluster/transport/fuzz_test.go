package transport_test

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"io"
	"log/slog"
	"net"
	"net/rpc"
	"runtime"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// heard is the listening end of a connection on which all has arrived that will.
type heard struct {
	net.Conn // nil: nothing else is called
	in       *bytes.Reader
	out      bytes.Buffer
}

func (h *heard) Read(b []byte) (int, error)  { return h.in.Read(b) }
func (h *heard) Write(b []byte) (int, error) { return h.out.Write(b) }
func (h *heard) SetDeadline(time.Time) error { return nil }
func (h *heard) Close() error                { return nil }
func (h *heard) RemoteAddr() net.Addr        { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

// FuzzHandshake sends any bytes to a listener that was just started. It answers
// nothing but one Welcome, which says no unless the Hello gives it a reason to
// say yes, and reads nothing that comes after the Hello.
func FuzzHandshake(f *testing.F) {
	frame := func(change func(*peerpb.Hello)) []byte {
		var b bytes.Buffer
		if err := transport.WriteHello(&b, hello(change)); err != nil {
			f.Fatal(err)
		}
		return b.Bytes()
	}
	for _, change := range []func(*peerpb.Hello){
		func(*peerpb.Hello) {},
		func(h *peerpb.Hello) { h.Kind = peerpb.Kind_KIND_RAFT },
		func(h *peerpb.Hello) { h.Kind, h.ClusterId = peerpb.Kind_KIND_RAFT, "" },
		func(h *peerpb.Hello) { h.Kind = 7 },
		func(h *peerpb.Hello) { h.ClusterId = "cluster-2" },
		func(h *peerpb.Hello) { h.ClusterId, h.To = "", "" },
		func(h *peerpb.Hello) { h.To = "c-00000003" },
		func(h *peerpb.Hello) { h.From = "" },
		func(h *peerpb.Hello) { h.From = "a-00000001" },
		func(h *peerpb.Hello) { h.From, h.Epoch = "a-00000001", 7 },
		func(h *peerpb.Hello) { h.From, h.Epoch, h.RunId = "a-00000001", 7, runID('z') },
		func(h *peerpb.Hello) { h.From = string(bytes.Repeat([]byte("x"), 129)) },
		func(h *peerpb.Hello) { h.From = "gone-00000009" },
		func(h *peerpb.Hello) { h.Epoch = 1<<64 - 1 },
		func(h *peerpb.Hello) { h.RunId = nil },
		func(h *peerpb.Hello) { h.MinProtocol, h.MaxProtocol = 2, 9 },
		func(h *peerpb.Hello) { h.MinProtocol, h.MaxProtocol = 9, 0 },
	} {
		f.Add(frame(change))
	}
	f.Add(append(frame(func(*peerpb.Hello) {}), "and more"...))
	for _, sent := range []string{"", "GET / HTTP/1.1", "  V1PING\n", "\x16\x03\x01\x02\x00\x01", "\xff\xff", "\x00\x00", "\x00\x03\xff\xff\xff", "\x04\x00", "\x04\x01"} {
		f.Add([]byte(sent))
		f.Add([]byte(transport.HelloMagic + sent))
	}
	cfg := transport.Config{
		Node: "a-00000001", Epoch: 7, ClusterID: func() string { return cluster }, Logger: slog.New(slog.DiscardHandler),
		Refuse: func(n registry.NodeID) bool { return n == "gone-00000009" },
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		c := &heard{in: bytes.NewReader(sent)}
		accepted := transport.New(cfg).Accept(c)
		said, unreadable := transport.ReadHello(bytes.NewReader(sent))
		if unreadable != nil {
			if accepted == nil || c.out.Len() > 0 {
				t.Fatalf("no Hello (%v), and answered %q, %v", unreadable, c.out.Bytes(), accepted)
			}
			return
		}
		if read := len(sent) - c.in.Len(); read != 6+int(binary.BigEndian.Uint16(sent[4:])) {
			t.Errorf("read %d bytes", read)
		}
		answer, err := transport.ReadWelcome(&c.out)
		if err != nil || c.out.Len() > 0 {
			t.Fatalf("answer is no Welcome, or more: %v", err)
		}
		welcome := answer.GetRefusal() == peerpb.Refusal_REFUSAL_NONE
		if welcome != (accepted == nil) || welcome != mayEnter(said) || answer.GetNodeId() != "a-00000001" {
			t.Errorf("%v is answered %v, %v", said, answer, accepted)
		}
		var again bytes.Buffer
		if err := transport.WriteHello(&again, said); err != nil {
			return // its encoding may be longer than what came
		}
		if other, err := transport.ReadHello(&again); err != nil || !proto.Equal(said, other) {
			t.Errorf("%v is %v when sent on, %v", said, other, err)
		}
	})
}

// mayEnter says what FuzzHandshake's listener must make of a Hello.
func mayEnter(h *peerpb.Hello) bool {
	raft := h.GetKind() == peerpb.Kind_KIND_RAFT
	calls := h.GetKind() == peerpb.Kind_KIND_CALLS || h.GetKind() == peerpb.Kind_KIND_DIRECT
	switch {
	case h.GetMinProtocol() > transport.ThisProtocol || h.GetMaxProtocol() < transport.MinProtocol, !raft && !calls:
	case h.GetFrom() == "" || len(h.GetFrom()) > 128 || h.GetFrom() == "gone-00000009" || h.GetFrom() == "a-00000001":
		// Its own id is another process's: nobody else knows this one's run.
	case len(h.GetRunId()) != 16:
	case h.GetTo() != "a-00000001" && (h.GetTo() != "" || raft):
	default:
		return h.GetClusterId() == cluster || h.GetClusterId() == "" && calls
	}
	return false
}

// dialInside connects to n without a network, after a good handshake.
func dialInside(t *testing.T, n *transport.Network, kind peerpb.Kind) net.Conn {
	t.Helper()
	here, there := net.Pipe()
	if err := here.SetDeadline(time.Now().Add(soon)); err != nil {
		t.Fatal(err)
	}
	n.Take(there)
	if err := transport.WriteHello(here, hello(func(h *peerpb.Hello) { h.Kind = kind })); err != nil {
		t.Fatal(err)
	}
	if w, err := transport.ReadWelcome(here); err != nil || w.GetRefusal() != 0 {
		t.Fatalf("welcome %v, %v", w, err)
	}
	return here
}

// openInside is a Network for fuzz targets, and its memory use.
func openInside(f *testing.F, change func(*transport.Config)) *transport.Network {
	f.Helper()
	cfg := transport.Config{
		Node: "a-00000001", Epoch: 1, ClusterID: func() string { return cluster }, Address: "127.0.0.1:0",
		Resolve: newAddresses().resolve, Handler: &handler{}, Logger: slog.New(slog.DiscardHandler),
	}
	change(&cfg)
	n := transport.New(cfg)
	if err := n.Open(); err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := n.Close(); err != nil {
			f.Error(err)
		}
	})
	return n
}

// settled waits until the network has closed all connections. It runs for each input, and the
// poll interval of testutil.Eventually would limit a fuzzer to a few inputs a second.
func settled(t *testing.T, n *transport.Network) {
	t.Helper()
	for began := time.Now(); len(n.Connections()) > 0; time.Sleep(10 * time.Microsecond) {
		if time.Since(began) > testutil.Timeout {
			t.Fatalf("%d connections are open", len(n.Connections()))
		}
	}
}

// FuzzCalls sends any bytes where calls are expected. They end the connection or are
// answered, and memory is taken for what arrived, not for what a length says.
func FuzzCalls(f *testing.F) {
	n := openInside(f, func(*transport.Config) {})
	calls := func(request string, messages ...string) []byte {
		var b bytes.Buffer
		out := gob.NewEncoder(&b)
		for seq, message := range messages {
			for _, part := range []any{rpc.Request{ServiceMethod: "Peer.Call", Seq: uint64(seq)}, struct {
				Timeout time.Duration
				Type    string
				Message []byte
			}{time.Second, "lookupd.peer.v1." + request + "Request", []byte(message)}} {
				if err := out.Encode(part); err != nil {
					f.Fatal(err)
				}
			}
		}
		return b.Bytes()
	}
	for _, request := range []string{"Forward", "ReadIndex", "Confirm", "Status", "Join", "Agree", "Remove", "Transfer", "Autopilot", "Nothing", ""} {
		f.Add(calls(request, "", "\x08\x07", "\xff", "\x0a\x03abc"))
	}
	whole := calls("Forward", "\x0a\x03abc")
	f.Add(whole[:len(whole)/2])
	f.Add([]byte("\xfc\xff\xff\xff\xff"))
	f.Add([]byte("Peer.Call"))
	f.Fuzz(func(t *testing.T, sent []byte) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c := dialInside(t, n, peerpb.Kind_KIND_CALLS)
		var reading sync.WaitGroup
		reading.Go(func() { _, _ = io.Copy(io.Discard, c) })
		_, _ = c.Write(sent) // fails when the other side ends it
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		reading.Wait()
		settled(t, n)
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; taken > takenOnTrust+4<<20+1<<12*uint64(len(sent)) {
			t.Errorf("%d bytes of memory for %d", taken, len(sent))
		}
	})
}
