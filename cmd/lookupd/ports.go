package main

import (
	"context"
	"slices"
	"sync"
	"time"
)

// abortTimeout limits how long abort waits. A server closes its sockets first, but then waits for its goroutines,
// which may be blocked on the disk.
const abortTimeout = time.Second

// openPorts closes the daemon's sockets before an abrupt exit. The kernel closes them only when the last thread has
// ended, and a thread cannot end while it waits for a hung disk. Clients would connect and never get a response,
// instead of moving on to another peer.
//
// It is safe for concurrent use.
type openPorts struct {
	mu      sync.Mutex
	closers []func(context.Context) error
}

// add registers a function that closes a server's listeners, and its connections once the context is done.
func (p *openPorts) add(closer func(context.Context) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closers = append(p.closers, closer)
}

// abort closes all listeners and connections, without waiting for requests in flight. The process must exit afterwards.
func (p *openPorts) abort() {
	p.mu.Lock()
	closers := slices.Clone(p.closers)
	p.mu.Unlock()
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	done := make(chan struct{}, len(closers))
	for _, closer := range closers {
		go func() {
			_ = closer(expired) // Nothing can be done about an error.
			done <- struct{}{}
		}()
	}
	timeout := time.After(abortTimeout)
	for range closers {
		select {
		case <-done:
		case <-timeout:
			return
		}
	}
}
