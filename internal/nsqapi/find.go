package nsqapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/lookupd/lookupd/registry"
)

// This file tries the addresses of an nsqd, and chooses one of those at which it responds.

// future is the result of a search that runs in the background. Its other fields are valid once done is closed.
type future struct {
	done chan struct{}
	location
	err error
}

func startFuture(wg *sync.WaitGroup, fn func() (location, error)) *future {
	f := &future{done: make(chan struct{})}
	wg.Go(func() {
		defer close(f.done)
		f.location, f.err = fn()
	})
	return f
}

func (f *future) wait() (location, error) {
	<-f.done
	return f.location, f.err
}

// waitTimeout reports whether the search ends before a timeout.
func (f *future) waitTimeout(timeout time.Duration) bool {
	select {
	case <-f.done:
		return true
	case <-time.After(timeout):
		return false
	}
}

// find tries the source address and the announced one concurrently, because either may drop packets. An exclusive
// search prefers the announced address, where consumers find the nsqd too. Any other search takes the first response.
// The errors are short enough to show to an operator.
func (l *Locator) find(ctx context.Context, s search) (location, error) {
	source, err := s.NSQD.SourceHTTPAddress()
	if err != nil {
		return location{}, err
	}
	s.source = source
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	atSource := startFuture(&wg, func() (location, error) {
		found, err := l.try(ctx, s, source, "")
		found.atSource = err == nil || errors.Is(err, ErrOtherHostname)
		return found, err
	})
	if announced, _ := netip.ParseAddr(s.NSQD.BroadcastAddress); announced.Unmap() == source.Addr() {
		found, err := atSource.wait()
		return found, cmp.Or(sharedWith(s.Sharing.Announced), err)
	}
	atAnnounced := startFuture(&wg, func() (location, error) { return l.findAnnounced(ctx, s, atSource) })

	select {
	case <-atAnnounced.done:
	case <-atSource.done:
		var headStart time.Duration
		if s.exclusive {
			headStart = announcedHeadStart
		}
		if atSource.err == nil && s.Sharing.Source == "" && !atAnnounced.waitTimeout(headStart) {
			return atSource.location, nil
		}
	}
	found, announcedErr := atAnnounced.wait()
	if announcedErr == nil {
		return found, nil
	}
	if errors.Is(announcedErr, errSharedID) { // The source address would show only one of the hosts behind this ID.
		return location{}, announcedErr
	}
	found, sourceErr := atSource.wait()
	sourceErr = cmp.Or(sharedWith(s.Sharing.Source), sourceErr)
	if sourceErr == nil {
		return found, nil
	}
	return found, fmt.Errorf("%w; announced address %.80s: %w", sourceErr, s.NSQD.HTTPAddress(), announcedErr)
}

// sharedWith returns nil if other is empty, and otherwise the error for an address that this nsqd has too.
func sharedWith(other registry.ProducerID) error {
	if other == "" {
		return nil
	}
	return fmt.Errorf("%w: nsqd %.80q has it too", ErrShared, other)
}

// findAnnounced returns the first IP address of the announced host at which the nsqd responds.
func (l *Locator) findAnnounced(ctx context.Context, s search, atSource *future) (location, error) {
	if err := sharedWith(s.Sharing.Announced); err != nil {
		return location{}, err
	}
	ips, serverName, err := l.resolve(ctx, s.NSQD.BroadcastAddress, s.source.Addr(), s.policy)
	if err != nil {
		return location{}, err
	}
	type result struct {
		location
		err error
	}
	results := make(chan result, len(ips))
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, ip := range ips {
		wg.Go(func() {
			isSource := ip == s.source.Addr()
			// The source address is worth a second request only if it needs the host name, as a certificate may.
			if isSource && succeeds(ctx, atSource) {
				results <- result{location: atSource.location}
				return
			}
			found, err := l.try(ctx, s, netip.AddrPortFrom(ip, s.source.Port()), serverName)
			found.atSource = isSource
			results <- result{found, err}
		})
	}
	for range ips {
		r := <-results
		if r.err == nil {
			return r.location, nil
		}
		err = cmp.Or(err, r.err)
	}
	if s.byOperator || errors.Is(err, ErrShared) { // The latter means that this nsqd has responded there.
		return location{}, err
	}
	l.cfg.Logger.Debug("cannot reach an nsqd at its announced address", "nsqd", s.NSQD.ID(), "err", err)
	return location{}, errNotFound
}

// succeeds waits for a future, and reports whether it has found the nsqd before ctx was done.
func succeeds(ctx context.Context, f *future) bool {
	select {
	case <-f.done:
		return f.err == nil
	case <-ctx.Done():
		return false
	}
}

// try probes one address of a search.
func (l *Locator) try(ctx context.Context, s search, address netip.AddrPort, serverName string) (location, error) {
	found, err := l.probe(ctx, s.Query, address, serverName)
	if !s.exclusive {
		return found, err
	}
	switch {
	case errors.Is(err, ErrOtherHostname) && address != s.source:
		err = errSharedID
	case err == nil:
		err = l.responders.check(address)
	}
	if err != nil {
		return location{}, err
	}
	return found, nil
}

// resolve returns the IP addresses of an announced host that the policy permits, and its name if it has one.
func (l *Locator) resolve(
	ctx context.Context, host string, source netip.Addr, p policy,
) (permitted []netip.Addr, name string, _ error) {
	literal, err := netip.ParseAddr(host)
	l.mu.Lock()
	limited := !p.byOperator && !l.limiter.Try(source, time.Now())
	l.mu.Unlock()
	if limited {
		return nil, "", errRateLimited
	}
	ips := []netip.Addr{literal}
	if err != nil {
		name = host
		if ips, err = l.lookup(ctx, host, !p.loopbackOnly); err != nil {
			return nil, "", errors.New("cannot resolve the host name")
		}
	}
	refusal := errors.New("the host name has no address")
	for _, ip := range ips {
		ip = ip.Unmap().WithZone("")
		if err := p.check(ip, source); err != nil {
			refusal = err
		} else if len(permitted) < maxAnnouncedIPs {
			permitted = append(permitted, ip)
		}
	}
	if len(permitted) == 0 {
		return nil, "", refusal
	}
	return permitted, name, nil
}

// lookupHost resolves a host name. Without DNS, it reads only the hosts file.
func (l *Locator) lookupHost(ctx context.Context, host string, useDNS bool) ([]netip.Addr, error) {
	if useDNS {
		return l.cfg.Stack.LookupNetIP(ctx, "ip", host)
	}
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.ErrUnsupported
	}}
	return resolver.LookupNetIP(ctx, "ip", host)
}
