package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// listenAs answers each connection with what answer makes of it.
func listenAs(t *testing.T, answer func(net.Conn)) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			answer(c)
		}
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	return l.Addr().String()
}

// refuseWith ends a handshake as package transport does.
func refuseWith(t *testing.T, refusal peerpb.Refusal) func(net.Conn) {
	return func(c net.Conn) {
		defer c.Close()
		header := make([]byte, 6)
		if _, err := io.ReadFull(c, header); err != nil {
			return
		}
		if _, err := io.CopyN(io.Discard, c, int64(binary.BigEndian.Uint16(header[4:]))); err != nil {
			return
		}
		body, err := proto.Marshal(&peerpb.Welcome{Refusal: refusal, NodeId: "b-00000001"})
		if err != nil {
			t.Error(err)
		}
		_, _ = c.Write(append(binary.BigEndian.AppendUint16(header[:4], uint16(len(body))), body...))
	}
}

// A newcomer takes the place of a dead id of its name, and of no other.
func TestPeerIsReplacedOnlyIfNoProcessHasItsID(t *testing.T) {
	t.Parallel()
	const self registry.NodeID = "a-00000001"
	closed := testutil.FreeAddress(t)
	var frozen []net.Conn
	t.Cleanup(func() {
		for _, c := range frozen {
			_ = c.Close()
		}
	})
	type test struct {
		id      registry.NodeID
		address string
		gone    bool
	}
	tests := map[string]test{
		"nobody listens":                      {"b-00000001", closed, true},
		"no address":                          {"b-00000001", "", true},
		"frozen":                              {"b-00000001", listenAs(t, func(c net.Conn) { frozen = append(frozen, c) }), false},
		"this peer, which cannot dial itself": {self, closed, false},
	}
	for number, name := range peerpb.Refusal_name {
		if refusal := peerpb.Refusal(number); refusal != peerpb.Refusal_REFUSAL_NONE {
			tests[name] = test{"b-00000001", listenAs(t, refuseWith(t, refusal)), refusal == peerpb.Refusal_REFUSAL_WRONG_PEER}
		}
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			network := transport.New(transport.Config{
				Node: self, Epoch: 1, ClusterID: func() string { return "one" }, Address: "127.0.0.1:0", Handler: handler{},
				Resolve: func(registry.NodeID) (string, bool) { return test.address, test.address != "" },
				Logger:  slog.New(slog.DiscardHandler),
			})
			if err := network.Open(); err != nil {
				t.Fatal(err)
			}
			defer network.Close()
			c := &configurer{
				self: &identity{id: self}, net: network,
				findInGossip: func(registry.NodeID) (membership.Member, bool) { return membership.Member{}, false },
			}
			neverSeen := func(context.Context, registry.NodeID) bool { return false }
			if err := c.checkGone(t.Context(), test.id, neverSeen); (err == nil) != test.gone {
				t.Errorf("gone: %v, want %v", err, test.gone)
			}
		})
	}
}

// What other peers tell of their contacts keeps a peer in its place that only the leader cannot reach.
func TestContactAgeReadsAnotherPeersStatus(t *testing.T) {
	contacts := []PeerContact{{ID: "a-00000001"}, {ID: "b-00000002", AgeMS: 1500}}
	about, err := json.Marshal(PeerStatus{Contacts: contacts})
	if err != nil {
		t.Fatal(err)
	}
	answer := &peerpb.StatusResponse{About: about}
	if age, heard := contactAge(answer, "b-00000002"); !heard || age != 1500*time.Millisecond {
		t.Errorf("%s, %v", age, heard)
	}
	if _, heard := contactAge(answer, "c-00000003"); heard {
		t.Error("it has heard a stranger")
	}
	if _, heard := contactAge(&peerpb.StatusResponse{}, "a-00000001"); heard {
		t.Error("a peer that starts has heard somebody")
	}
}
