package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

func TestAbortClosesAllSocketsAlthoughAServerHangs(t *testing.T) {
	t.Parallel()
	cfg := loopbackOptions(t, t.TempDir()+"/data")
	d, err := startDaemon(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.stop(); err != nil {
			t.Error(err)
		}
	}()
	hung := func(context.Context) error { <-t.Context().Done(); return nil }
	d.ports.closers = append([]func(context.Context) error{hung}, d.ports.closers...)

	// Both clients would stay connected for longer than this test waits.
	var clients []net.Conn
	for address, request := range map[net.Addr]string{
		d.tcp.Addr(): "  V1PING\n", d.http.Addr(): "GET /ping HTTP/1.1\r\nHost: localhost\r\n\r\n",
	} {
		conn, err := net.Dial("tcp", address.String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err = io.WriteString(conn, request); err == nil {
			_, err = conn.Read(make([]byte, 1))
		}
		if err != nil {
			t.Fatal(err)
		}
		clients = append(clients, conn)
	}

	d.ports.abort()
	for _, conn := range clients {
		if err := conn.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("the connection to %s is still open", conn.RemoteAddr())
		}
	}
	for _, address := range []string{
		d.tcp.Addr().String(), d.http.Addr().String(), d.node.PeerAddr(), d.node.GossipAddr(),
	} {
		testutil.Eventually(t, func() error {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				return nil
			}
			return errors.Join(errors.New(address+" accepts connections"), conn.Close())
		})
	}
}
