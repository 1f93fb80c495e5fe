package main

import (
	"context"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

func TestPortsShiftAsABlock(t *testing.T) {
	free, err := freeLayout(devSize{peers: 5, nsqds: 2})
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", supervisor.Address(free.peers[1].HTTP))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	next, err := freeLayout(devSize{peers: 5, nsqds: 2})
	if err != nil {
		t.Fatal(err)
	}
	shift := next.nsqds[0].TCP - free.nsqds[0].TCP
	if shift <= 0 || shift%devShift != 0 {
		t.Fatalf("shift by %d", shift)
	}
	for i, port := range next.all() {
		if port != free.all()[i]+shift {
			t.Errorf("port %d moved to %d, the others by %d", free.all()[i], port, shift)
		}
	}
}

func TestDevRejectsInvalidSizes(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--peers 0": "--peers 0: want 1 to 9", "--peers 10": "--peers 10: want 1 to 9",
		"--nsqd -1": "--nsqd -1: want 0 to 9", "--nsqd 10": "--nsqd 10: want 0 to 9",
		"--load -1": "--load -1: want 0 to 500", "up --load 501": "--load 501: want 0 to 500",
	} {
		code, _, stderr := call(t, nil, append([]string{"dev", "--dir", t.TempDir()}, strings.Fields(args)...)...)
		if code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s", args, code, stderr)
		}
	}
	ports := layout(devSize{peers: maxDevPeers, nsqds: maxDevNSQDs}, 0).all()
	slices.Sort(ports)
	if n := len(slices.Compact(slices.Clone(ports))); n != len(ports) || ports[n-1]-ports[0] >= devShift {
		t.Errorf("%d ports, %d of them different: %v", len(ports), n, ports)
	}
}

// TestDevFailsWithoutRequestedNSQD: who asks for nsqds is told that there is no nsqd.
func TestDevFailsWithoutRequestedNSQD(t *testing.T) {
	path := t.TempDir()
	if err := testutil.WriteProgram(path+"/lookupd", []byte("#!/bin/sh\n")); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", path)
	code, _, stderr := call(t, nil, "dev", "--dir", t.TempDir(), "--nsqd", "2")
	if code != exitFailed || !strings.Contains(stderr, "nsqd is not on PATH, which --nsqd 2 requires") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

func TestSecondDevIsRefused(t *testing.T) {
	socket := t.TempDir() + "/control.sock"
	server, err := listenDev(context.Background(), socket)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := listenDev(context.Background(), socket); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("second dev: %v, want a refusal", err)
	}
	if err := server.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := listenDev(context.Background(), socket)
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
