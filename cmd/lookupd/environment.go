package main

import (
	"log/slog"
	"net/netip"
	"time"

	"github.com/lookupd/lookupd/internal/localtoken"
	"github.com/lookupd/lookupd/internal/netstack"
)

// scheduler runs a task in the background, once per interval, until the daemon stops.
type scheduler func(interval time.Duration, task func())

// environment is what a daemon shares with its process and its host, apart from files. All fields are required.
type environment struct {
	// stack opens every socket and resolves every name.
	stack netstack.Stack
	// offerToken hands out the local token for an HTTP listener, until withdraw is called. That may happen twice.
	offerToken func(httpListener netip.AddrPort, grant localtoken.Grant) (withdraw func(), err error)
	// tuneRuntime adjusts the garbage collector, and schedules further adjustments.
	tuneRuntime func(scheduler)
	// logDropped returns how many lines of the log were not written.
	logDropped func() uint64
}

// processEnvironment returns the environment of a daemon that has a process of its own.
func processEnvironment(log *slog.Logger, logDropped func() uint64) environment {
	return environment{
		stack: netstack.Kernel,
		offerToken: func(httpListener netip.AddrPort, grant localtoken.Grant) (func(), error) {
			server, err := localtoken.Listen(httpListener, grant)
			if err != nil {
				return nil, err
			}
			return server.Close, nil
		},
		tuneRuntime: func(every scheduler) { tuneGC(log, every) },
		logDropped:  logDropped,
	}
}
