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

	"github.com/lookupd/lookupd/internal/rate"
	"github.com/lookupd/lookupd/registry"
)

const (
	// These limit how often the clients of one source address make a peer try an announced address. The burst lets
	// 1,000 nsqds behind one NAT gateway be verified and repaired at once.
	announcedPerSecond, announcedBurst = 200, 2000
	// maxAnnouncedIPs is how many IP addresses of a host name are tried.
	maxAnnouncedIPs = 8
)

var (
	errRateLimited = errors.New("too many attempts for this source address")
	// errNotFound replaces every error of a request to an announced address. The client chooses that address and may
	// be able to read the peer's status, so details would let it scan the peer's network.
	errNotFound = errors.New("this nsqd does not respond there")
)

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
}

// Locator is a peer's client for nsqds. It finds the HTTP API of an nsqd from its IDENTIFY, which is untrusted input.
// It uses no proxy, follows no redirect, and is safe for concurrent use.
type Locator struct {
	// Client sends requests to the addresses that Locate returns.
	*Client

	cfg       LocatorConfig
	transport *pinnedTransport
	lookup    func(ctx context.Context, host string, useDNS bool) ([]netip.Addr, error)

	mu      sync.Mutex
	limiter *rate.Addresses
}

// NewLocator returns a Locator.
func NewLocator(cfg LocatorConfig) *Locator {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	transport := newPinnedTransport(upgradeConfig(cfg.TLS))
	client := &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &Locator{
		Client: &Client{direct: client, upgraded: client}, cfg: cfg, transport: transport, lookup: lookupHost,
		limiter: rate.ForAddresses(announcedPerSecond, announcedBurst),
	}
}

// location is where an nsqd has just responded.
type location struct {
	url       string
	startTime int64 // startTime is in Unix seconds.
	atSource  bool  // atSource is set if the response came from the host that the client has connected from.
	otherHost bool  // otherHost is set if the nsqd reports another host name than the client.
}

// ErrOtherHostname means that the nsqd has responded, but with another host name than the client's. Either the host was
// renamed, or the client is a script that uses the nsqd's address. The nsqd can be repaired in both cases.
var ErrOtherHostname = errors.New("the nsqd at its address reports another host name")

func (l location) checkHostname() error {
	if l.otherHost {
		return ErrOtherHostname
	}
	return nil
}

// Locate returns a URL at which an nsqd with this ID has just responded. The URL has an IP address and, if the nsqd
// requires TLS, the HTTPS port. Use it only with this Locator. Host names are not compared, so the nsqd may be another
// one that has taken over the address.
func (l *Locator) Locate(ctx context.Context, nsqd registry.ProducerInfo) (address string, err error) {
	found, err := l.find(ctx, nsqd, l.clientPolicy())
	return found.url, err
}

// Reach checks that the nsqd exists that a client claims to be, and returns its start time in Unix seconds. Unless
// atSource is true, that does not show that the client is this nsqd.
func (l *Locator) Reach(ctx context.Context, client registry.ProducerInfo) (startTime int64, atSource bool, err error) {
	found, err := l.find(ctx, client, l.clientPolicy())
	return found.startTime, found.atSource, cmp.Or(err, found.checkHostname())
}

// Verify is like Reach, but tries only the host that the client has connected from.
func (l *Locator) Verify(ctx context.Context, client registry.ProducerInfo) (startTime int64, err error) {
	source, err := sourceHTTPAddress(client)
	if err != nil {
		return 0, err
	}
	found, err := l.probe(ctx, client, source, "")
	return found.startTime, cmp.Or(err, found.checkHostname())
}

func (l *Locator) clientPolicy() policy {
	return policy{allow: l.cfg.Allow, loopbackOnly: l.cfg.LoopbackOnly}
}

// find tries the source address and the announced one concurrently, because either may drop packets, and returns the
// first at which the nsqd responds. Its errors are short enough to show to an operator.
func (l *Locator) find(ctx context.Context, nsqd registry.ProducerInfo, p policy) (location, error) {
	source, err := sourceHTTPAddress(nsqd)
	if err != nil {
		return location{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	first := make(chan location, 1)
	try := func(ip netip.Addr, serverName string) error {
		found, err := l.probe(ctx, nsqd, netip.AddrPortFrom(ip, source.Port()), serverName)
		if err != nil {
			return err
		}
		found.atSource = ip == source.Addr()
		select {
		case first <- found:
			cancel()
		default:
		}
		return nil
	}

	var wg sync.WaitGroup
	trySource := sync.OnceValue(func() error { return try(source.Addr(), "") })
	wg.Go(func() { _ = trySource() }) // The error is read below.
	ips, serverName, announcedErr := l.resolve(ctx, nsqd.BroadcastAddress, source.Addr(), p)
	errs := make([]error, len(ips))
	for i, ip := range ips {
		wg.Go(func() {
			// The source address is worth a second request only if it needs the host name, as a certificate may.
			if ip != source.Addr() || trySource() != nil {
				errs[i] = try(ip, serverName)
			}
		})
	}
	wg.Wait()
	if len(first) > 0 {
		return <-first, nil
	}
	if len(ips) > 0 {
		if announcedErr = cmp.Or(errs...); !p.byOperator {
			l.cfg.Logger.Debug("cannot reach an nsqd at its announced address", "nsqd", nsqd.ID(), "err", announcedErr)
			announcedErr = errNotFound
		}
	}
	if announcedErr == nil {
		return location{}, trySource()
	}
	return location{}, fmt.Errorf("%w; announced address %.80s: %w", trySource(), nsqd.HTTPAddress(), announcedErr)
}

// resolve returns the IP addresses of an announced host that the policy permits, and its name if it has one. It returns
// nothing if the host is the source address.
func (l *Locator) resolve(
	ctx context.Context, host string, source netip.Addr, p policy,
) (permitted []netip.Addr, name string, _ error) {
	literal, err := netip.ParseAddr(host)
	if literal.Unmap() == source {
		return nil, "", nil
	}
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
	var refusal error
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
