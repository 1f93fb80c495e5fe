package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// Route says what the nsqds behind a Balancer announce, and where the announced HTTP port leads. The announced TCP port
// always leads to the nsqd itself.
type Route string

const (
	// OwnAddress gives each nsqd an address that leads to it alone. A connection to its HTTP port takes 100 ms longer
	// than one to the balancer, as if it needed a DNS query.
	OwnAddress Route = "own address"
	// ClosedAddress gives each nsqd an address whose HTTP port refuses connections.
	ClosedAddress Route = "closed address"
	// SharedAddress makes all nsqds announce the balancer's address and HTTP port.
	SharedAddress Route = "shared address"
	// AliasAddress gives each nsqd an address whose HTTP port leads to all nsqds in turn.
	AliasAddress Route = "alias address"
)

// BalancerConfig describes a Balancer.
type BalancerConfig struct {
	HAProxy string // HAProxy is the path of the executable.
	// Mode is HAProxy's mode for the nsqds' HTTP ports. It balances connections with "tcp", and requests with "http".
	Mode     string
	Route    Route
	NSQDs    int
	Lookupds []string // Lookupds are the TCP addresses of the lookup servers.
}

// Balancer is an HAProxy that has port 4160 of the lookup servers for its nsqds, and port 4151 of those nsqds for
// publishers, both in round robin. The lookup servers therefore see one source address for all its nsqds, at which a
// different nsqd responds each time.
type Balancer struct {
	*supervisor.Process
	// Address is where the balancer listens. It is also the source of each request for which it has chosen the nsqd.
	Address string
	NSQDs   []*NSQD // Their URLs bypass the balancer.
}

// NewBalancer returns a balancer and its nsqds, none of which has been started. Start the balancer first, or the nsqds
// connect only with their first PING.
func (f *Fleet) NewBalancer(cfg BalancerConfig) (*Balancer, error) {
	h, err := f.addHost()
	if err != nil {
		return nil, err
	}
	b := &Balancer{Address: h.Client}
	var pool []string
	for i := range cfg.NSQDs {
		d, err := f.newBalancedNSQD(h, cfg.Route, i)
		if err != nil {
			return nil, fmt.Errorf("add an nsqd to balancer %s: %w", h.Name, err)
		}
		b.NSQDs, pool = append(b.NSQDs, d), append(pool, d.httpAddress)
	}

	monitor := hostPort(b.Address, 8404)
	proxies := []haproxySection{
		{bind: hostPort(b.Address, 4160), mode: "tcp", servers: cfg.Lookupds},
		{bind: hostPort(b.Address, 4151), mode: cfg.Mode, servers: pool},
		{bind: monitor, mode: "http", options: []string{"monitor-uri /ping"}},
	}
	for _, d := range b.NSQDs {
		proxies = append(proxies, haproxySection{
			bind: d.TCPAddress(), mode: "tcp", servers: []string{hostPort(d.cfg.Host, d.cfg.Ports.TCP)},
		})
		switch announced := hostPort(d.Host, d.Ports.HTTP); cfg.Route {
		case OwnAddress:
			proxies = append(proxies, haproxySection{
				bind: announced, mode: "tcp", servers: []string{d.httpAddress},
				options: []string{
					"source " + d.Host, "tcp-request inspect-delay 100ms", "tcp-request content accept if WAIT_END",
				},
			})
		case AliasAddress:
			proxies = append(proxies, haproxySection{bind: announced, mode: cfg.Mode, servers: pool})
		case ClosedAddress, SharedAddress:
		default:
			return nil, fmt.Errorf("unknown route %q", cfg.Route)
		}
	}

	name := "haproxy-" + h.Name
	file := filepath.Join(f.cfg.Dir, name+".cfg")
	b.Process = f.group.NewProcess(supervisor.Spec{
		Name: name, Path: cfg.HAProxy, Wrap: h.Wrap(), Args: []string{"-f", file},
		Log:   filepath.Join(f.cfg.Dir, name+".log"),
		Ready: func(ctx context.Context) error { return supervisor.WantOK(ctx, "http://"+monitor+"/ping") },
	})
	return b, os.WriteFile(file, []byte(haproxyConfig(proxies)), 0o600)
}

// newBalancedNSQD returns the nsqd with the given index behind the balancer on a host.
func (f *Fleet) newBalancedNSQD(balancer *Host, route Route, index int) (*NSQD, error) {
	h, err := f.addHost()
	if err != nil {
		return nil, err
	}
	cfg := f.newConfig([]string{hostPort(balancer.Client, 4160)}, nil)
	d := &NSQD{Ports: cfg.Ports, Hostname: cfg.Name, httpAddress: hostPort(h.Client, cfg.Ports.HTTP)}
	if route == SharedAddress {
		d.Host, d.Ports.TCP = balancer.Client, 4200+index
	} else {
		d.Host, err = balancer.addAddress()
	}
	if err != nil {
		return nil, err
	}
	cfg.Args = []string{"-broadcast-address=" + d.Host, fmt.Sprint("-broadcast-tcp-port=", d.Ports.TCP)}
	return d, f.install(d, h, cfg)
}

// haproxySection is a "listen" section of HAProxy's configuration.
type haproxySection struct {
	bind, mode       string
	options, servers []string
}

// haproxyConfig renders a configuration with the timeouts of Debian's package.
func haproxyConfig(sections []haproxySection) string {
	var text strings.Builder
	text.WriteString("global\n\tmaxconn 1000\ndefaults\n\tbalance roundrobin\n")
	text.WriteString("\ttimeout connect 5s\n\ttimeout client 50s\n\ttimeout server 50s\n")
	for i, s := range sections {
		fmt.Fprintf(&text, "listen proxy%d\n\tbind %s\n\tmode %s\n", i, s.bind, s.mode)
		for _, option := range s.options {
			fmt.Fprintf(&text, "\t%s\n", option)
		}
		for j, server := range s.servers {
			fmt.Fprintf(&text, "\tserver server%d %s\n", j, server)
		}
	}
	return text.String()
}
