package dev

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

func TestPortsShiftAsABlock(t *testing.T) {
	free, err := freeLayout(Config{Peers: 5, NSQDs: 2})
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", supervisor.Address(free.peers[1].HTTP))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	next, err := freeLayout(Config{Peers: 5, NSQDs: 2})
	if err != nil {
		t.Fatal(err)
	}
	shift := next.nsqds[0].TCP - free.nsqds[0].TCP
	if shift <= 0 || shift%portShift != 0 {
		t.Fatalf("shift by %d", shift)
	}
	for i, port := range next.all() {
		if port != free.all()[i]+shift {
			t.Errorf("port %d moved to %d, the others by %d", free.all()[i], port, shift)
		}
	}
}

func TestSecondDevIsRefused(t *testing.T) {
	t.Chdir(t.TempDir()) // The absolute path may be too long for a socket.
	const socket = "control.sock"
	server, err := listen(context.Background(), socket)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := listen(context.Background(), socket); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("second dev: %v, want a refusal", err)
	}
	if err := server.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := listen(context.Background(), socket)
	if err != nil {
		t.Fatalf("after the first has ended: %v", err)
	}
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

func TestDevDirectoryIsPrivate(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := makePrivate(dir + "/new"); err != nil {
		t.Error(err)
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	if err := makePrivate(dir); err == nil {
		t.Error("a directory that everybody can change is taken")
	}
}

func TestLargestLayoutFitsIntoOneShift(t *testing.T) {
	t.Parallel()
	ports := layout(Config{Peers: MaxPeers, NSQDs: MaxNSQDs, Messages: true}, 0).all()
	slices.Sort(ports)
	if n := len(slices.Compact(slices.Clone(ports))); n != len(ports) || ports[n-1]-ports[0] >= portShift {
		t.Errorf("%d ports, %d of them different: %v", len(ports), n, ports)
	}
}

func TestSuggestedCommandsReachTheSameCluster(t *testing.T) {
	t.Parallel()
	for dir, want := range map[string]string{
		"":        "lookupctl dev kill a",
		"my data": "lookupctl dev kill a --dir 'my data'",
	} {
		if got := (Config{Dir: dir}).command("kill", "a"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
