package client

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	// dnsTTL is how long the addresses of a name are cached. Some commands send thousands of requests.
	dnsTTL = 5 * time.Second
	// lookupTimeout limits a DNS lookup that no request waits for any more. http.DefaultTransport allows as much.
	lookupTimeout = 30 * time.Second
	// fallbackDelay is how long a dial waits before it also tries the other IP version. net.Dialer waits as long.
	fallbackDelay = 300 * time.Millisecond
)

// LookupFunc returns the IPv4 and IPv6 addresses of a host name.
type LookupFunc func(ctx context.Context, host string) ([]netip.Addr, error)

// SystemLookup is the LookupFunc of this host. Each call has a resolver of its own, because a shared one would make it
// wait for an earlier lookup of the same name, whose packet may have been lost.
func SystemLookup(ctx context.Context, host string) ([]netip.Addr, error) {
	found, err := new(net.Resolver).LookupIPAddr(ctx, host) // LookupNetIP would drop the zone of a link-local address.
	var ips []netip.Addr
	for _, address := range found {
		if ip, isValid := netip.AddrFromSlice(address.IP); isValid {
			ips = append(ips, ip.WithZone(address.Zone))
		}
	}
	return ips, err
}

// DNS finds the peers behind a DNS name. An http.Transport alone stays with the first address that accepts
// connections, even if that peer is frozen or has no quorum. DNS is safe for concurrent use.
type DNS struct {
	lookup LookupFunc

	mu         sync.Mutex
	names      map[string]resolvedName
	transports map[transportKey]*http.Transport
}

type resolvedName struct {
	ips     []netip.Addr
	expires time.Time
	found   chan struct{} // found is closed when the next lookup succeeds. It is nil until a request waits for that.
}

type transportKey struct {
	base *http.Transport
	pin  pin
}

// NewDNS returns a DNS that resolves names with lookup.
func NewDNS(lookup LookupFunc) *DNS {
	return &DNS{lookup: lookup, names: map[string]resolvedName{}, transports: map[transportKey]*http.Transport{}}
}

// resolve returns the addresses of a host, or the last known ones if the lookup fails.
//
// If ctx ends first, the lookup goes on, because a slow name server would otherwise fail every poll of a command. The
// next request still begins its own, in case a packet was lost, and takes whichever result comes first.
func (d *DNS) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	ips, found := d.cached(host)
	if ips != nil {
		return ips, nil
	}
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookupTimeout)
		defer cancel()
		ips, err := d.lookup(ctx, host)
		d.update(host, ips)
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-found:
	case <-ctx.Done():
		d.update(host, nil) // This request has no time left, but the next one can use the last known addresses.
		return nil, dnsTimeout(host)
	}
	if ips, _ := d.cached(host); ips != nil {
		return ips, nil
	}
	return nil, err
}

// cached returns the addresses of a host if they have not expired. Otherwise it returns a channel that is closed when a
// lookup has found some.
func (d *DNS) cached(host string) (ips []netip.Addr, found <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := d.names[host]
	if len(name.ips) > 0 && time.Now().Before(name.expires) {
		return name.ips, nil
	}
	if name.found == nil {
		name.found = make(chan struct{})
		d.names[host] = name
	}
	return nil, name.found
}

// update renews the cache entry of a host. Its addresses stay the same if none were found. Known addresses keep their
// order, so that the requests of one command reach the same peer even if the name server rotates its records.
func (d *DNS) update(host string, found []netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	name := d.names[host]
	name.expires = time.Now().Add(dnsTTL)
	if len(found) > 0 {
		var current []netip.Addr
		for _, ip := range found {
			current = append(current, ip.Unmap())
		}
		isGone := func(ip netip.Addr) bool { return !slices.Contains(current, ip) }
		name.ips = slices.DeleteFunc(slices.Clone(name.ips), isGone)
		for _, ip := range current {
			if !slices.Contains(name.ips, ip) {
				name.ips = append(name.ips, ip)
			}
		}
		if name.found != nil {
			close(name.found)
			name.found = nil
		}
	}
	d.names[host] = name
}

// transport returns the pinned copy of base. Each peer needs its own, because a transport pools connections by name.
func (d *DNS) transport(base *http.Transport, p pin) *http.Transport {
	d.mu.Lock()
	defer d.mu.Unlock()
	key := transportKey{base, p}
	if d.transports[key] == nil {
		d.transports[key] = p.apply(base)
	}
	return d.transports[key]
}

// endpoint is one step of a failover: an address as the user gave it, or one of the peers behind it.
type endpoint struct {
	address string
	pin     pin
}

func (e endpoint) String() string {
	if !e.pin.isSet() {
		return e.address
	}
	return e.address + " (" + e.pin.String() + ")"
}

// endpoints returns where c sends a request, in order. The names among them are not expanded yet.
func (c *Client) endpoints() []endpoint {
	if c.preferred != nil {
		return slices.Clone(c.preferred)
	}
	endpoints := make([]endpoint, len(c.Addresses))
	for i, address := range c.Addresses {
		endpoints[i].address = address
	}
	return endpoints
}

// expand returns an endpoint for each peer behind e. It returns e itself if there is nothing to resolve, and along with
// an error. The timeout limits the DNS lookup.
func (c *Client) expand(ctx context.Context, e endpoint, timeout time.Duration) ([]endpoint, error) {
	unchanged := []endpoint{e}
	if c.DNS == nil || e.pin.isSet() {
		return unchanged, nil
	}
	request, err := c.newRequest(ctx, http.MethodGet, e.address, "", nil)
	if err != nil {
		return unchanged, nil
	}
	host := request.URL.Hostname()
	_, err = netip.ParseAddr(host)
	isOneHost := err == nil || strings.EqualFold(host, "localhost")
	// The transport converts an international name to Punycode before it resolves it.
	isInternational := strings.ContainsFunc(host, func(r rune) bool { return r > unicode.MaxASCII })
	// A proxy resolves the name itself, possibly in another network.
	if isOneHost || isInternational || c.usesProxy(request) {
		return unchanged, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ips, err := c.DNS.resolve(ctx, host)
	if len(ips) == 0 {
		return unchanged, err
	}
	pins := pinsOf(host, ips)
	endpoints := make([]endpoint, len(pins))
	for i, p := range pins {
		endpoints[i] = endpoint{e.address, p}
	}
	return endpoints, nil
}

func (c *Client) usesProxy(request *http.Request) bool {
	if c.Transport.Proxy == nil {
		return false
	}
	proxy, err := c.Transport.Proxy(request)
	return proxy != nil || err != nil
}

// pin directs the connections for a host name to one peer. It affects only dialing, so the Host header and the
// verification of the certificate still use the name. The zero value changes nothing.
type pin struct {
	host     string
	ip       netip.Addr
	fallback netip.Addr // fallback is of the other IP version. It is valid only for a dual-stack peer.
}

// pinsOf returns a pin for each peer that ips belong to. As many IPv4 as IPv6 addresses mean dual-stack peers. If
// those counted twice, each would get half of its time, and would receive a failed write again.
func pinsOf(host string, ips []netip.Addr) []pin {
	var primaries, fallbacks []netip.Addr
	for _, ip := range ips {
		if ip.Is4() == ips[0].Is4() {
			primaries = append(primaries, ip)
		} else {
			fallbacks = append(fallbacks, ip)
		}
	}
	if len(primaries) != len(fallbacks) {
		primaries, fallbacks = ips, make([]netip.Addr, len(ips))
	}
	pins := make([]pin, len(primaries))
	for i, ip := range primaries {
		pins[i] = pin{host: host, ip: ip, fallback: fallbacks[i]}
	}
	return pins
}

func (p pin) isSet() bool { return p.ip.IsValid() }

func (p pin) String() string {
	if p.fallback.IsValid() {
		return p.ip.String() + " or " + p.fallback.String()
	}
	return p.ip.String()
}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// apply returns a transport that is like base, but connects to the pinned peer.
func (p pin) apply(base *http.Transport) *http.Transport {
	if !p.isSet() {
		return base
	}
	dial := base.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	transport := base.Clone()
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(address)
		if !strings.EqualFold(host, p.host) { // This is a proxy, or the target of a redirect.
			return dial(ctx, network, address)
		}
		primary := net.JoinHostPort(p.ip.String(), port)
		if !p.fallback.IsValid() {
			return dial(ctx, network, primary)
		}
		return dialDualStack(ctx, dial, network, primary, net.JoinHostPort(p.fallback.String(), port))
	}
	return transport
}

// dialDualStack returns the first connection to either address, and gives primary a head start. net.Dialer does the
// same (Happy Eyeballs), but only for a name that it resolves itself.
func dialDualStack(ctx context.Context, dial dialFunc, network, primary, fallback string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	headStart, endHeadStart := context.WithTimeout(ctx, fallbackDelay)
	defer endHeadStart()

	var fallbackConn net.Conn
	var fallbackErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		<-headStart.Done()
		fallbackErr = ctx.Err()
		if fallbackErr != nil {
			return
		}
		fallbackConn, fallbackErr = dial(ctx, network, fallback)
		if fallbackErr == nil {
			cancel()
		}
	})
	conn, err := dial(ctx, network, primary)
	if err == nil {
		cancel()
	}
	endHeadStart()
	wg.Wait()

	if fallbackErr != nil {
		return conn, err
	}
	if err == nil {
		_ = conn.Close()
	}
	return fallbackConn, nil
}
