package main

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/http"
	"net/rpc"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/internal/api"
)

// oldPeerPort responds to every call with the status of a peer of 0.5.4.
type oldPeerPort struct{}

// Call is called by net/rpc.
func (oldPeerPort) Call(_ *struct{ Timeout time.Duration }, out *[]byte) (err error) {
	*out, err = proto.Marshal(&peerpb.StatusResponse{Version: "0.5.4"})
	return err
}

// downgrade replaces a running peer by the peer port of 0.5.4, until the returned function is called or the test ends.
func (p *testPeer) downgrade() (stop func()) {
	p.t.Helper()
	node := p.daemon.node
	welcome, marshalErr := proto.Marshal(&peerpb.Welcome{
		Protocol: 1, ClusterId: node.ClusterID(), NodeId: string(node.ID()), Epoch: node.Epoch() + 1,
		RunId: []byte(strings.Repeat(p.name, 16)),
	})
	p.stop()
	server := rpc.NewServer()
	listener, err := p.Listen(p.t.Context(), net.ListenConfig{}, ":4162")
	if err := errors.Join(marshalErr, err, server.RegisterName("Peer", oldPeerPort{})); err != nil {
		p.t.Fatal(err)
	}
	serve := func(conn net.Conn) {
		defer conn.Close()
		header := make([]byte, 6) // A frame begins with the magic and its length.
		if _, err := io.ReadFull(conn, header); err != nil {
			return
		}
		_, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint16(header[4:])))
		binary.BigEndian.PutUint16(header[4:], uint16(len(welcome)))
		if _, writeErr := conn.Write(append(header, welcome...)); err == nil && writeErr == nil {
			server.ServeConn(conn)
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			wg.Go(func() { serve(conn) })
		}
	})
	stop = sync.OnceFunc(func() {
		p.CloseSockets()
		wg.Wait()
	})
	p.t.Cleanup(stop)
	return stop
}

func TestPeerDoesNotStartAmongOldPeers(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		a := c.peers[0]
		a.stop()
		stopB := c.peers[1].downgrade()
		stopC := c.peers[2].downgrade()
		err := a.tryStart()
		if !errors.Is(err, cluster.ErrOldMember) || !strings.Contains(err.Error(), "b has 0.5.4, c has 0.5.4") {
			t.Fatalf("the start returns %v", err)
		}
		stopB()
		stopC()
		a.start()
	})
}

func TestPeerExitsOnceMostVotersAreOld(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.peers[1].downgrade()
		c.peers[2].downgrade()
		if err := c.peers[0].awaitExit(); !errors.Is(err, cluster.ErrOldMember) {
			t.Errorf("the peer exits with %v", err)
		}
	})
}

func TestOneOldPeerStopsNobodyEvenIfAllOthersRestart(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		a, b := c.peers[0], c.peers[1]
		c.peers[2].downgrade()
		await(t, "a refuses c", func() bool { return strings.Contains(a.log.String(), "release is too old") })
		a.stop()
		b.stop()
		a.start()
		time.Sleep(time.Minute)
		b.start()
		await(t, "the cluster serves", func() bool { return a.daemon.node.Serving() == nil })
		a.must(http.MethodPost, "/topic/create?topic=after", "")
	})
}

func TestCheckAdvisesAnUpgradeOfARefusedOldPeer(t *testing.T) {
	runCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.peers[2].downgrade()
		found := c.peers[0].awaitRule("peers", api.LevelWarn, "c is refused, because it has 0.5.4")
		if !strings.HasPrefix(found.Next, "upgrade it") || found.Command != "" {
			t.Errorf("the advice is %q, with the command %q", found.Next, found.Command)
		}
	})
}
