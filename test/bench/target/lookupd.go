package target

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/fault"
)

// LookupdLimits raises the limits that one machine full of clients meets and
// that many machines would not; all else is lookupd's default. They are variables,
// since a baseline ignores those that it does not know.
func LookupdLimits() []string {
	return []string{
		"LOOKUPD_MAX_CONNECTIONS=50000",
		"LOOKUPD_MAX_CONNECTIONS_PER_ADDRESS=50000",
		"LOOKUPD_MAX_REGISTRATIONS=200000000",
	}
}

// Lookupd starts a cluster of three peers of the program at path, with LookupdLimits.
func (f *Fleet) Lookupd(ctx context.Context, name, path string) (*Target, error) {
	return f.LookupdWith(ctx, name, LookupdConfig{Path: path, Env: LookupdLimits()})
}

// LookupdConfig describes a lookupd cluster.
type LookupdConfig struct {
	Path      string
	Peers     int // 0 means 3.
	Args, Env []string
	TLS       bool         // Peers use mutual TLS and a gossip key.
	Proxies   bool         // Peers reach each other through Node.Proxy.
	Network   *lab.Network // If set, each peer runs on its own Node.Host.
	// Configure, if set, adjusts each peer before it starts.
	Configure func(*supervisor.PeerConfig)
}

// LookupdWith starts a cluster and waits until it serves.
func (f *Fleet) LookupdWith(ctx context.Context, name string, cfg LookupdConfig) (*Target, error) {
	dir, err := f.place(name)
	if err != nil {
		return nil, err
	}
	faults, err := fault.NewTarget(f.group, fault.Plan{
		Lookupd: cfg.Path, Dir: dir, Peers: cmp.Or(cfg.Peers, 3), Args: cfg.Args, Env: cfg.Env,
		Secure: cfg.TLS, Proxies: cfg.Proxies, Network: cfg.Network,
		Configure: func(c *supervisor.PeerConfig) {
			c.Reader = nil // Log to a file, not through this process.
			if cfg.Configure != nil {
				cfg.Configure(c)
			}
		},
	})
	if err != nil {
		return nil, err
	}
	f.closers = append(f.closers, faults)
	cluster, t := faults.Cluster, &Target{Name: name}
	for _, p := range cluster.Peers {
		n := &Node{
			Process: p.Process, HTTP: p.HTTPAddress(), V1: p.TCPAddress(), Data: p.DataPath(),
			Peer: p, Host: faults.Hosts[p.Name()],
		}
		if cfg.Proxies {
			n.Proxy = faults.Proxies[p.Name()].Peer
		}
		t.Nodes = append(t.Nodes, n)
	}
	t.leader = func(ctx context.Context) (*Node, error) {
		leader, err := cluster.Leader(ctx)
		if err != nil {
			return nil, err
		}
		for _, n := range t.Nodes {
			if n.Peer == leader {
				return n, nil
			}
		}
		return nil, supervisor.ErrNoLeader
	}
	// A peer sets its flags when it starts; afterwards they stay.
	for _, p := range cluster.Peers {
		if err := p.Start(); err != nil {
			return nil, err
		}
	}
	return t, t.WaitReady(ctx)
}

// Metric returns the sum of a lookupd metric over its labels.
func (n *Node) Metric(ctx context.Context, name string) (float64, error) {
	status, body, err := supervisor.Get(ctx, "http://"+n.HTTP+"/metrics")
	if err != nil || status != http.StatusOK {
		return 0, fmt.Errorf("metrics of %s: %d %w", n.Name(), status, err)
	}
	return metricValue(string(body), name)
}

// metricValue finds a metric in Prometheus's text form.
func metricValue(text, name string) (sum float64, err error) {
	found := false
	for line := range strings.Lines(text) {
		rest, ok := strings.CutPrefix(strings.TrimSpace(line), name)
		if !ok || rest == "" || rest[0] != ' ' && rest[0] != '{' {
			continue
		}
		v, err := strconv.ParseFloat(rest[strings.LastIndexByte(rest, ' ')+1:], 64)
		if err != nil {
			return 0, fmt.Errorf("metric %s: %w", name, err)
		}
		sum, found = sum+v, true
	}
	if !found {
		return 0, fmt.Errorf("there is no metric %s", name)
	}
	return sum, nil
}
