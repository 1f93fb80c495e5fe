package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestSystemdIsNotifiedOfStartWatchdogAndStop(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir) // The absolute path may be too long for a socket.
	const path = "notify"
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	t.Setenv("WATCHDOG_USEC", "300000")
	receive := func() string {
		t.Helper()
		if err := systemd.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
			t.Fatal(err)
		}
		var message [4096]byte
		n, err := systemd.Read(message[:])
		if err != nil {
			t.Fatal(err)
		}
		return string(message[:n])
	}

	code := make(chan int)
	go func() {
		code <- run([]string{
			"-data-path", filepath.Join(dir, "data"), "-tcp-address=127.0.0.1:0", "-http-address=127.0.0.1:0",
			"-peer-address=127.0.0.1:0", "-gossip-address=127.0.0.1:0",
		}, nil, io.Discard, io.Discard)
	}()
	if message := receive(); !strings.HasPrefix(message, "READY=1\nSTATUS=Serves nsqds at 127.0.0.1:") {
		t.Errorf("at start: %q", message)
	}
	if message := receive(); message != "WATCHDOG=1" {
		t.Errorf("after the start: %q", message)
	}
	// The signal handler that run has installed catches this.
	if err := syscall.Kill(syscall.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	message := receive()
	for message == "WATCHDOG=1" {
		message = receive()
	}
	if !strings.HasPrefix(message, "STOPPING=1\nSTATUS=") {
		t.Errorf("at stop: %q", message)
	}
	if got := <-code; got != exitStopped {
		t.Errorf("exit code %d", got)
	}
}

func TestNotificationGivesUpIfSystemdDoesNotRead(t *testing.T) {
	t.Chdir(t.TempDir())
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: "notify", Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	t.Setenv("NOTIFY_SOCKET", "notify")
	defer time.AfterFunc(30*time.Second, func() { _ = systemd.Close() }).Stop() // This ends a send without a deadline.
	for err == nil {
		ctx, cancel := context.WithTimeout(t.Context(), stoppingTimeout)
		err = sendToSystemd(ctx, "WATCHDOG=1")
		cancel()
	}
	// The BSDs and macOS fail at once if the queue is full.
	if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, syscall.ENOBUFS) {
		t.Errorf("got %v", err)
	}
}
