package transport_test

import (
	"bytes"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
)

// truncatedTimestamp is a map with an unknown field, whose value claims to be a timestamp of 64 MiB.
const truncatedTimestamp = "\x81\xa1x\xc9\x04\x00\x00\x00\xff"

func TestDeclaredLengthTakesNoMemory(t *testing.T) {
	request := func(body string) func(*testing.T) {
		return func(t *testing.T) {
			n := newAddresses().open(t, "a-00000001", &handler{})
			_, conn := greetOn(t, n, func(h *peerpb.Hello) { h.Kind = peerpb.Kind_KIND_RAFT })
			if _, err := io.WriteString(conn, "\x00"+body); err != nil { // Type 0 is AppendEntries.
				t.Fatal(err)
			}
			if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
				t.Fatal(err)
			}
			ends(t, conn)
		}
	}
	for name, send := range map[string]func(*testing.T){
		"unknown field of a request": request(truncatedTimestamp),
		"time of an entry":           request("\x81\xa7Entries\x91\x81\xaaAppendedAt\xdb\x04\x00\x00\x00"),
		"configuration":              sendTruncatedConfiguration,
		"response":                   sendTruncatedResponse,
	} {
		t.Run(name, func(t *testing.T) {
			before := allocated()
			send(t)
			if used := allocated() - before; used > 32<<20 {
				t.Errorf("%d bytes were allocated", used)
			}
		})
	}
}

func sendTruncatedConfiguration(t *testing.T) {
	g := guard(t, func(*transport.Config) {})
	err := g.a.Transport().AppendEntries("b-00000002", "b-00000002", &raft.AppendEntriesRequest{
		Entries: []*raft.Log{{Type: raft.LogConfiguration, Data: []byte(truncatedTimestamp)}},
	}, &raft.AppendEntriesResponse{})
	if err == nil || !strings.Contains(err.Error(), "configuration does not decode") {
		t.Errorf("got %v, want a refusal of the configuration", err)
	}
}

func sendTruncatedResponse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var server sync.WaitGroup
	defer server.Wait()
	defer func() { _ = l.Close() }()
	server.Go(func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer func() { _ = conn.Close() }()
		// If a step fails, the client's error shows it.
		_, _ = transport.ReadHello(conn)
		_ = transport.WriteWelcome(conn, &peerpb.Welcome{
			Protocol: 1, ClusterId: cluster, NodeId: "b-00000002", Epoch: 1, RunId: runID('b'),
		})
		_, _ = io.WriteString(conn, "\xa0"+truncatedTimestamp) // An empty error precedes the response.
		_ = conn.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, conn)
	})
	known := newAddresses()
	known.set("b-00000002", l.Addr().String())
	err = known.open(t, "a-00000001", &handler{}).Transport().
		RequestVote("b-00000002", "b-00000002", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{})
	if err == nil || !strings.Contains(err.Error(), "EOF") {
		t.Errorf("got %v, want the end of the response", err)
	}
}

// TestEntriesOfAllSizesArrive sends them over one connection. Some are larger than its buffers.
func TestEntriesOfAllSizesArrive(t *testing.T) {
	g := guard(t, func(*transport.Config) {})
	for _, size := range []int{1, 31, 32, 1<<16 - 1, 1 << 16, 4 << 20, 1} {
		sent := &raft.Log{Index: 1 << 40, Data: bytes.Repeat([]byte{0xc9}, size), AppendedAt: time.Unix(1<<30, 5)}
		result := make(chan error, 1)
		go func() {
			result <- g.a.Transport().AppendEntries("b-00000002", "b-00000002",
				&raft.AppendEntriesRequest{Entries: []*raft.Log{sent}}, &raft.AppendEntriesResponse{})
		}()
		select {
		case err := <-result:
			t.Fatalf("%d bytes did not arrive: %v", size, err)
		case rpc := <-g.reached:
			got := rpc.Command.(*raft.AppendEntriesRequest).Entries[0]
			if got.Index != sent.Index || !bytes.Equal(got.Data, sent.Data) || !got.AppendedAt.Equal(sent.AppendedAt) {
				t.Errorf("the entry of %d bytes has changed", size)
			}
			rpc.Respond(&raft.AppendEntriesResponse{}, nil)
		}
		if err := <-result; err != nil {
			t.Fatal(err)
		}
	}
}
