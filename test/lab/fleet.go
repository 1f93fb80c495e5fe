package lab

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lookupd/lookupd/internal/secrets"
	"github.com/lookupd/lookupd/internal/supervisor"
)

// Kind is a way to deploy an nsqd.
type Kind string

const (
	// Plain listens on the address and ports that it announces, and connects from that address.
	Plain Kind = "plain"
	// Published announces another address and other ports, which DNAT forwards to it, as for a container. Nothing
	// listens on the announced ports of its source address.
	Published Kind = "published ports"
	// SNAT connects from the address of a gateway, on which nothing listens.
	SNAT Kind = "behind SNAT"
	// TLS runs with -tls-required, and a certificate that the servers do not trust.
	TLS Kind = "TLS required"
	// Moving has a new address at each start, and keeps its data and host name, like a pod of a StatefulSet.
	Moving Kind = "new address"
)

// Kinds returns all kinds of nsqd.
func Kinds() []Kind { return []Kind{Plain, Published, SNAT, TLS, Moving} }

// zoneDelays are the delays of a fleet's hosts, in turn. The sum of any two is between 1 and 10 ms.
var zoneDelays = []time.Duration{
	time.Millisecond / 2, time.Millisecond, 3 * time.Millisecond,
	time.Millisecond / 2, 2 * time.Millisecond, time.Millisecond, 5 * time.Millisecond,
}

// FleetConfig describes a Fleet.
type FleetConfig struct {
	NSQD string // NSQD is the path of the executable.
	Dir  string // Dir receives the data directories and logs.
	// NoDelay leaves out the latency between hosts, for benchmarks in which it would hide the cost of the servers.
	NoDelay bool
}

// Fleet runs real nsqds as users deploy them: each on its own host, some milliseconds away from the lookup servers, and
// often not reachable at the address that it connects from. It works with any lookup servers on the same network; see
// ClusterConfig.Hosts and NewNSQLookupd. Churn adds the writes of other clients.
type Fleet struct {
	cfg     FleetConfig
	network *Network
	group   *supervisor.Group
	names   atomic.Int64
}

// NewFleet returns a fleet without nsqds. The round trip between any two hosts that are added to the network from now
// on takes 1 to 10 ms, so call it before you add the hosts of the servers.
func NewFleet(n *Network, g *supervisor.Group, cfg FleetConfig) *Fleet {
	if !cfg.NoDelay {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.delays = zoneDelays
	}
	return &Fleet{cfg: cfg, network: n, group: g}
}

// NewNSQD returns an nsqd that has not been started. lookupds are the TCP addresses of its lookup servers.
func (f *Fleet) NewNSQD(kind Kind, lookupds []string, args ...string) (*NSQD, error) {
	cfg := f.newConfig(lookupds, args)
	d := &NSQD{Hostname: cfg.Name}
	if kind == Moving {
		d.move = func() error { return f.place(d, kind, cfg) }
	}
	return d, f.place(d, kind, cfg)
}

// newConfig returns the settings of an nsqd with a new name, and therefore with an empty disk.
func (f *Fleet) newConfig(lookupds, args []string) supervisor.NSQDConfig {
	return supervisor.NSQDConfig{
		Name: fmt.Sprint("nsqd", f.names.Add(1)), Path: f.cfg.NSQD, Dir: f.cfg.Dir,
		Ports: supervisor.NSQPorts{TCP: 4150, HTTP: 4151}, Lookupds: lookupds, Args: slices.Clip(args),
	}
}

func (f *Fleet) addHost() (*Host, error) { return f.network.AddHost(fmt.Sprint("n", f.names.Add(1))) }

// install gives an nsqd a process on a host.
func (f *Fleet) install(d *NSQD, h *Host, cfg supervisor.NSQDConfig) (err error) {
	cfg.Host = h.Client
	cfg.Wrap = append(h.Wrap(), "unshare", "--uts", "sh", "-c", `hostname "$0" && exec "$@"`, d.Hostname)
	d.machine, d.cfg, d.Data = h, cfg, filepath.Join(cfg.Dir, cfg.Name)
	d.Process, err = f.group.NewNSQD(cfg)
	return err
}

// place gives an nsqd a new host and a process there.
func (f *Fleet) place(d *NSQD, kind Kind, cfg supervisor.NSQDConfig) error {
	h, err := f.addHost()
	if err != nil {
		return err
	}
	d.Host, d.Ports = h.Client, cfg.Ports
	switch kind {
	case Plain, Moving:
	case Published:
		d.Ports = supervisor.NSQPorts{TCP: 34150, HTTP: 34151}
		d.Host, err = h.publishPorts(map[int]int{d.Ports.TCP: cfg.Ports.TCP, d.Ports.HTTP: cfg.Ports.HTTP})
		cfg.Args = append(cfg.Args, "-broadcast-address="+d.Host,
			fmt.Sprint("-broadcast-tcp-port=", d.Ports.TCP), fmt.Sprint("-broadcast-http-port=", d.Ports.HTTP))
	case SNAT:
		err = h.translateSource()
	case TLS:
		dir := filepath.Join(cfg.Dir, cfg.Name+"-tls")
		err = secrets.Create(dir, "nsq", secrets.Hosts{Names: []string{cfg.Name}}, time.Now())
		d.httpsAddress = hostPort(d.Host, 4152)
		cfg.Args = append(cfg.Args, "-tls-required=true", "-https-address="+d.httpsAddress,
			"-tls-cert="+filepath.Join(dir, "http.pem"), "-tls-key="+filepath.Join(dir, "http-key.pem"))
	default:
		err = fmt.Errorf("unknown kind %q", kind)
	}
	if err != nil {
		return fmt.Errorf("place %s: %w", cfg.Name, err)
	}
	return f.install(d, h, cfg)
}

// publishPorts forwards ports of a new address to ports of the host's own, and returns the new address.
func (h *Host) publishPorts(ports map[int]int) (string, error) {
	address, err := h.addAddress()
	if err != nil {
		return "", err
	}
	for from, to := range ports {
		err := h.addNATRule("PREROUTING -d %s -p tcp --dport %d -j DNAT --to %s:%d", address, from, h.Client, to)
		if err != nil {
			return "", err
		}
	}
	return address, nil
}

// translateSource makes the host's connections come from a new address.
func (h *Host) translateSource() error {
	address, err := h.addAddress()
	if err != nil {
		return err
	}
	return h.addNATRule("POSTROUTING -o %s -j SNAT --to %s", Clients, address)
}

func (h *Host) addNATRule(format string, args ...any) error {
	words := append(h.Wrap(), strings.Fields("iptables -w -t nat -A "+fmt.Sprintf(format, args...))...)
	return run(words[0], words[1:]...)
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }
