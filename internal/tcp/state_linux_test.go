package tcp_test

import (
	"errors"
	"net"
	"testing"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestStateShowsACloseBehindUnreadData(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	if state := tcp.StateOf(server); state.Closed || state.Unacknowledged || state.RTO <= 0 {
		t.Errorf("a new connection has the state %+v", state)
	}
	_, err = client.Write([]byte("REGISTER t\n"))
	if err := errors.Join(err, client.Close()); err != nil {
		t.Fatal(err)
	}
	testutil.Eventually(t, func() error {
		if !tcp.StateOf(server).Closed {
			return errors.New("the connection is still open")
		}
		return nil
	})
}
