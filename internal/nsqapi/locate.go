package nsqapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/rate"
	"github.com/lookupd/lookupd/registry"
)

const (
	// These limit how often the clients of one source address make a peer try an announced address. The burst lets
	// 1,000 nsqds behind one NAT gateway be verified, checked for coverage and repaired at once.
	announcedPerSecond, announcedBurst = 200, 3000
	// maxAnnouncedIPs is how many IP addresses of a host name are tried.
	maxAnnouncedIPs = 8
	// announcedHeadStart is how long Locate waits for the announced address before it settles for the source address.
	announcedHeadStart = 300 * time.Millisecond
	// confirmations is how many further connections must reach the same process before Locate trusts an address. They
	// are concurrent, so a load balancer spreads them whether it goes by turns or by load.
	confirmations = 4
)

var (
	errRateLimited = errors.New("too many attempts for this source address")
	// errNotFound replaces every error of a request to an announced address. The client chooses that address and may
	// be able to read the peer's status, so details would let it scan the peer's network.
	errNotFound = errors.New("this nsqd does not respond there")
	// errShared means that an address may lead to several nsqds.
	errShared       = errors.New(api.SharedAddressReason)
	errAlternates   = fmt.Errorf("%w: different nsqds respond there in turn", errShared)
	errSharedID     = fmt.Errorf("%w: another host announces the same address and responds there", errShared)
	errOtherProcess = errors.New("another process responds")
)

// ErrOtherHostname means that an nsqd has responded with the right ID, but with another host name.
var ErrOtherHostname = errors.New("the nsqd there reports another host name")

// LocatorConfig configures a Locator. All fields are optional.
type LocatorConfig struct {
	// TLS is used for nsqds that require TLS. See New.
	TLS *tls.Config
	// Allow lists the networks in which announced addresses must be. If it is empty, all networks are allowed.
	Allow []netip.Prefix
	// LoopbackOnly refuses all other announced addresses, and resolves host names without DNS. It is for a peer that
	// neither nsqds nor other peers can reach from another host.
	LoopbackOnly bool
	// Logger receives, at debug level, why requests to announced addresses failed.
	Logger *slog.Logger
	// Network replaces all connections and DNS queries. It is for simulations.
	Network Network
}

// Network is a simulated network.
type Network interface {
	http.RoundTripper
	LookupHost(ctx context.Context, host string, useDNS bool) ([]netip.Addr, error)
}

// Locator is a peer's client for nsqds. It finds the HTTP API of an nsqd from its IDENTIFY, which is untrusted input.
// It uses no proxy, follows no redirect, and is safe for concurrent use.
type Locator struct {
	// Client sends requests to the targets that Locate returns.
	*Client

	cfg        LocatorConfig
	transport  *pinnedTransport
	lookup     func(ctx context.Context, host string, useDNS bool) ([]netip.Addr, error)
	responders responders

	mu      sync.Mutex
	limiter *rate.Addresses
}

// NewLocator returns a Locator.
func NewLocator(cfg LocatorConfig) *Locator {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	l := &Locator{
		cfg: cfg, transport: newPinnedTransport(upgradeConfig(cfg.TLS)), lookup: lookupHost,
		limiter: rate.ForAddresses(announcedPerSecond, announcedBurst),
	}
	client := &http.Client{
		Transport:     l.transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if cfg.Network != nil {
		client.Transport, l.lookup = cfg.Network, cfg.Network.LookupHost
	}
	l.Client = &Client{direct: client, upgraded: client, largeResponses: make(chan struct{}, maxLargeResponses)}
	return l
}

// Query says which nsqd Locate is to find.
type Query struct {
	NSQD registry.ProducerInfo
	// StartTime is that of the nsqd's process if the registry knows it, and otherwise 0.
	StartTime int64
	// SameProcess refuses a later process of the nsqd.
	SameProcess bool
	Sharing     Sharing
}

// search is a Query with the rules for the addresses.
type search struct {
	Query
	policy
	// exclusive is set if the address must lead to no other nsqd, because further requests will rely on that.
	exclusive bool
	source    netip.AddrPort // source is the nsqd's HTTP port at its source address. find sets it.
}

// location is where an nsqd has just responded.
type location struct {
	Target
	address    netip.AddrPort
	serverName string // serverName is the host name that the address was resolved from, if any.
	atSource   bool   // atSource is set if the response came from the host that the client has connected from.
}

// Locate returns the process of an nsqd, at an address that leads to no other nsqd as far as this peer can tell.
func (l *Locator) Locate(ctx context.Context, q Query) (Target, error) {
	return l.locate(ctx, q, l.clientPolicy())
}

func (l *Locator) locate(ctx context.Context, q Query, p policy) (Target, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	found, err := l.find(ctx, search{Query: q, policy: p, exclusive: true})
	if err != nil {
		return Target{}, err
	}
	again := Query{NSQD: q.NSQD, StartTime: found.StartTime, SameProcess: found.StartTime != 0}
	_, errs := Map(make([]struct{}, confirmations), func(struct{}) (location, error) {
		return l.probe(ctx, again, found.address, found.serverName)
	})
	if err := l.responders.check(found.address); err != nil {
		return Target{}, err
	}
	if cmp.Or(errs...) != nil { // As with errNotFound, the details could reveal what is behind an announced address.
		return Target{}, errors.New("the nsqd has responded to only some requests")
	}
	return found.Target, nil
}

// Reach checks that the nsqd exists that a client claims to be, and returns its start time in Unix seconds. Unless
// atSource is true, that does not show that the client is this nsqd.
//
// nsqd keeps announcing the host name that it started with. So if the nsqd at the source address reports another one,
// Reach returns its start time along with ErrOtherHostname, and that start time identifies it from then on.
func (l *Locator) Reach(ctx context.Context, client registry.ProducerInfo) (startTime int64, atSource bool, err error) {
	found, err := l.find(ctx, search{Query: Query{NSQD: client}, policy: l.clientPolicy()})
	return found.StartTime, found.atSource, err
}

// Verify is like Reach, but tries only the host that the client has connected from.
func (l *Locator) Verify(ctx context.Context, client registry.ProducerInfo) (startTime int64, err error) {
	source, err := sourceHTTPAddress(client)
	if err != nil {
		return 0, err
	}
	found, err := l.probe(ctx, Query{NSQD: client}, source, "")
	return found.StartTime, err
}

// Responds reports whether the process of an nsqd that started at startTime responds at any of its addresses.
func (l *Locator) Responds(ctx context.Context, nsqd registry.ProducerInfo, startTime int64) bool {
	q := Query{NSQD: nsqd, StartTime: startTime, SameProcess: true}
	_, err := l.find(ctx, search{Query: q, policy: l.clientPolicy()})
	return err == nil
}

func (l *Locator) clientPolicy() policy {
	return policy{allow: l.cfg.Allow, loopbackOnly: l.cfg.LoopbackOnly}
}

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

// find tries the source address and the announced one concurrently, because either may drop packets. An exclusive
// search prefers the announced address, where consumers find the nsqd too. Any other search takes the first response.
// The errors are short enough to show to an operator.
func (l *Locator) find(ctx context.Context, s search) (location, error) {
	source, err := sourceHTTPAddress(s.NSQD)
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
		if atSource.err == nil && s.Sharing.Source == "" && !isClosedWithin(atAnnounced.done, headStart) {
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

func isClosedWithin(c <-chan struct{}, d time.Duration) bool {
	select {
	case <-c:
		return true
	case <-time.After(d):
		return false
	}
}

// sharedWith returns nil if other is empty, and otherwise the error for an address that this nsqd has too.
func sharedWith(other registry.ProducerID) error {
	if other == "" {
		return nil
	}
	return fmt.Errorf("%w: nsqd %.80q has it too", errShared, other)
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
	if s.byOperator || errors.Is(err, errShared) { // The latter means that this nsqd has responded there.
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
func lookupHost(ctx context.Context, host string, useDNS bool) ([]netip.Addr, error) {
	resolver := net.DefaultResolver
	if !useDNS {
		resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.ErrUnsupported
		}}
	}
	return resolver.LookupNetIP(ctx, "ip", host)
}
