package discovery

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// resolveTimeout limits how long a DNS query can delay the requests to other addresses.
	resolveTimeout = time.Second
	// resolveInterval is how long the result of a DNS query is used.
	resolveInterval = 5 * time.Second
)

// address is one address of lookupd, as the program has given it. It is safe for concurrent use.
type address struct {
	// byName leaves the choice of an IP address to the HTTP client, which always takes the first that accepts.
	byName endpoint
	// customClient is true if the program has given the client, whose dialer may treat names in its own way.
	customClient bool
	resolver     resolver

	mu         sync.Mutex
	byIP       map[string]endpoint // byIP is empty unless the name has several IP addresses.
	resolvedAt time.Time
}

// resolver is implemented by net.Resolver.
type resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

func parseAddresses(lookupds []string, options Options) ([]*address, error) {
	if len(lookupds) == 0 {
		return nil, errors.New("discovery: no address of a lookupd")
	}
	client := newClient(options.Client)
	var addresses []*address
	for _, text := range lookupds {
		withScheme := text
		if !strings.Contains(text, "://") {
			withScheme = "http://" + text
		}
		u, err := url.Parse(withScheme)
		// A lookup at the URL of the watch would never end.
		if err != nil || u.Host == "" || strings.HasSuffix(u.Path, "/v1/watch") {
			return nil, fmt.Errorf("discovery: invalid lookupd address %q: give host:port, or the URL of /lookup", text)
		}
		addresses = append(addresses, &address{
			byName:       endpoint{name: u.Host, url: u, client: client, secret: options.AuthSecret},
			customClient: options.Client != nil,
			resolver:     net.DefaultResolver,
		})
	}
	return addresses, nil
}

// newClient returns the program's client without its timeout, or else the default one. Like go-nsq's, that ignores a
// proxy in the environment, which seldom leads to lookupd.
func newClient(custom *http.Client) *http.Client {
	if custom != nil {
		client := *custom
		client.Timeout = 0
		if client.Transport == nil {
			client.Transport = http.DefaultTransport
		}
		return &client
	}
	transport, ok := http.DefaultTransport.(*http.Transport)
	if !ok { // The program has replaced it.
		return &http.Client{Transport: http.DefaultTransport}
	}
	transport = transport.Clone()
	transport.Proxy = nil
	return &http.Client{Transport: transport}
}

// endpointsOf returns the endpoints of all addresses, which start at a random one to spread clients over the peers.
func endpointsOf(ctx context.Context, addresses []*address) []endpoint {
	resolved := make([][]endpoint, len(addresses))
	var queries sync.WaitGroup
	for i, position := range rand.Perm(len(addresses)) {
		queries.Go(func() {
			resolved[position] = addresses[i].endpoints(ctx)
		})
	}
	queries.Wait()
	return slices.Concat(resolved...)
}

// endpoints returns one endpoint for each IP address of the host, in random order.
func (a *address) endpoints(ctx context.Context) []endpoint {
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.resolvedAt) > resolveInterval {
		a.resolveLocked(ctx)
		a.resolvedAt = time.Now()
	}
	var all []endpoint
	for _, e := range a.byIP {
		all = append(all, e)
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if len(all) == 0 || a.customClient {
		all = append(all, a.byName)
	}
	return all
}

// resolveLocked updates byIP. If the DNS query fails, the previous addresses stay.
func (a *address) resolveLocked(ctx context.Context) {
	host := a.byName.url.Hostname()
	if _, err := netip.ParseAddr(host); err == nil {
		return
	}
	transport, ok := a.byName.client.Transport.(*http.Transport)
	//lint:ignore SA1019 A program may still set Dial, for example to a tunnel, which dialOnly would bypass.
	if !ok || transport.Dial != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	ips, err := a.resolver.LookupHost(ctx, host)
	if err != nil {
		return
	}
	if len(ips) == 1 {
		ips = nil
	}
	for ip, e := range a.byIP {
		if !slices.Contains(ips, ip) {
			e.client.CloseIdleConnections()
			delete(a.byIP, ip)
		}
	}
	if a.byIP == nil {
		a.byIP = map[string]endpoint{}
	}
	for _, ip := range ips {
		if _, known := a.byIP[ip]; !known {
			e, client := a.byName, *a.byName.client
			client.Transport = dialOnly(transport, host, ip)
			e.name, e.client = fmt.Sprintf("%s (%s)", e.name, ip), &client
			a.byIP[ip] = e
		}
	}
}

// dialOnly returns a copy of a transport that reaches host at one IP address. URLs keep the name, so that the Host
// header and the verification of certificates do not change.
func dialOnly(transport *http.Transport, host, ip string) *http.Transport {
	dial := transport.DialContext
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	transport = transport.Clone()
	// A custom dialer turns HTTP/2 off, but the copy would still offer it in TLS handshakes if the original does.
	if config := transport.TLSClientConfig; config != nil && slices.Contains(config.NextProtos, "h2") {
		transport.ForceAttemptHTTP2 = true
	}
	transport.DialContext = func(ctx context.Context, network, target string) (net.Conn, error) {
		if name, port, err := net.SplitHostPort(target); err == nil && name == host {
			target = net.JoinHostPort(ip, port)
		}
		return dial(ctx, network, target)
	}
	return transport
}

// closeIdleConnections closes those of the package's own transports. The program may be sharing its client.
func (a *address) closeIdleConnections() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, e := range a.byIP {
		e.client.CloseIdleConnections()
	}
	if _, isCopy := a.byName.client.Transport.(*http.Transport); isCopy && !a.customClient {
		a.byName.client.CloseIdleConnections()
	}
}
