package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strings"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"
)

// These limit the wait for room in the queue of a service manager that does not read.
const (
	readyTimeout    = 30 * time.Second // systemd ends a service that never reports its start.
	stoppingTimeout = 250 * time.Millisecond
)

// sendToSystemd replaces sd.SdNotify, which cannot be canceled. It does nothing unless NOTIFY_SOCKET is set.
func sendToSystemd(ctx context.Context, message string) error {
	path := os.Getenv("NOTIFY_SOCKET")
	if path == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", path)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetWriteDeadline(time.Now()) })()
	_, err = conn.Write([]byte(message))
	return err
}

// notify sends a state change and a status line to systemd. It does nothing unless NOTIFY_SOCKET is set.
func notify(log *slog.Logger, timeout time.Duration, state, sentence string) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	// In the sd_notify protocol, a newline would start another variable.
	sentence = strings.ReplaceAll(sentence, "\n", " ")
	if err := sendToSystemd(ctx, state+"\nSTATUS="+sentence); err != nil {
		log.Warn("cannot report to systemd: it may show an old status or restart lookupd", "state", state, "err", err)
	}
}

// ready tells systemd that the daemon has started, and begins to ping its watchdog. It does not wait for a quorum,
// because the peers of a new cluster would then wait for each other.
func (d *daemon) ready() {
	notify(d.log.Logger, readyTimeout, sd.SdNotifyReady,
		"Serves nsqds at "+d.tcp.Addr().String()+" and HTTP at "+d.http.Addr().String()+" as "+string(d.node.ID())+
			". For cluster health run: lookupctl status")
	interval, err := sd.SdWatchdogEnabled(false)
	if err != nil {
		d.log.Warn("systemd's watchdog gives no interval: it may restart lookupd", "err", err)
	}
	if interval > 0 {
		d.every(interval/3, func() {
			if d.node.Alive() == nil {
				_ = sendToSystemd(d.ctx, sd.SdNotifyWatchdog) // A failed ping is retried at the next interval.
			}
		})
	}
}
