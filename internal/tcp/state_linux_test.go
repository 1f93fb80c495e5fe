package tcp_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/tcp"
	"github.com/lookupd/lookupd/internal/testutil"
)

func socketPair(t *testing.T) (client, server net.Conn) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	client, err = net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	server, err = listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Close() })
	return client, server
}

func TestStateCountsWrittenAndAcknowledgedBytes(t *testing.T) {
	client, server := socketPair(t)
	if err := client.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	const size = 1 << 20 // This exceeds the client's buffer, so some of it stays queued until the client reads.
	written := make(chan error, 1)
	go func() {
		_, err := server.Write(make([]byte, size))
		written <- err
	}()
	await := func(holds func(tcp.State) bool) {
		t.Helper()
		testutil.Eventually(t, func() error {
			if state := tcp.StateOf(server); !holds(state) {
				return fmt.Errorf("the state is %+v", state)
			}
			return nil
		})
	}
	await(func(s tcp.State) bool { return s.BytesWritten > s.BytesAcked })
	_, err := io.CopyN(io.Discard, client, size)
	if err := errors.Join(err, <-written); err != nil {
		t.Fatal(err)
	}
	await(func(s tcp.State) bool { return s.BytesWritten == size && s.BytesAcked == size })
}

func TestStateShowsACloseBehindUnreadData(t *testing.T) {
	client, server := socketPair(t)
	if state := tcp.StateOf(server); state.Closed || state.Unacknowledged || state.RTO <= 0 {
		t.Errorf("a new connection has the state %+v", state)
	}
	_, err := client.Write([]byte("REGISTER t\n"))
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

func TestInputEndsTheSilence(t *testing.T) {
	client, server := socketPair(t)
	const silence = 20 * time.Millisecond
	testutil.Eventually(t, func() error {
		if d := tcp.SilentFor(server); d < silence || d > time.Hour || tcp.HasInput(server) {
			return fmt.Errorf("silent for %v, has input: %t", d, tcp.HasInput(server))
		}
		return nil
	})
	testutil.Eventually(t, func() error {
		if _, err := client.Write([]byte("x")); err != nil {
			return err
		}
		if d := tcp.SilentFor(server); d >= silence || !tcp.HasInput(server) {
			return fmt.Errorf("silent for %v, has input: %t", d, tcp.HasInput(server))
		}
		return nil
	})
}
