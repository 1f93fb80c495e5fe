package main

import (
	"log/slog"
	"strings"

	sd "github.com/coreos/go-systemd/v22/daemon"
)

// notify sends a state change and a status line to systemd. It does nothing unless NOTIFY_SOCKET is set.
func notify(log *slog.Logger, state, sentence string) {
	// In the sd_notify protocol, a newline would start another variable.
	sentence = strings.ReplaceAll(sentence, "\n", " ")
	if _, err := sd.SdNotify(false, state+"\nSTATUS="+sentence); err != nil {
		log.Warn("cannot report to systemd: it may show an old status or restart lookupd", "state", state, "err", err)
	}
}

// ready tells systemd that the daemon has started, and begins to ping its watchdog. It does not wait for a quorum,
// because the peers of a new cluster would then wait for each other.
func (d *daemon) ready() {
	notify(d.log.Logger, sd.SdNotifyReady,
		"Serves nsqds at "+d.tcp.Addr().String()+" and HTTP at "+d.http.Addr().String()+" as "+string(d.node.ID())+
			". For cluster health run: lookupctl status")
	interval, err := sd.SdWatchdogEnabled(false)
	if err != nil {
		d.log.Warn("systemd's watchdog gives no interval: it may restart lookupd", "err", err)
	}
	if interval > 0 {
		d.every(interval/3, func() {
			if d.node.Alive() == nil {
				_, _ = sd.SdNotify(false, sd.SdNotifyWatchdog) // A failed ping is retried at the next interval.
			}
		})
	}
}
