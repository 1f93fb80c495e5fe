package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/testutil"
)

// startTimeout limits how long a process or cluster may take to serve.
const startTimeout = time.Minute

// ClusterConfig describes a cluster.
type ClusterConfig struct {
	Lookupd string // Lookupd is the path of the executable.
	Dir     string // Dir receives the data directories and logs.
	// Peers is the number of peers on free loopback ports. They are called a, b, c and so on.
	Peers int
	// Hosts, if set, replaces Peers. Each host runs a peer of its name on the default ports.
	Hosts     []*Host
	Args, Env []string
	// Configure, if set, adjusts each peer before it is added.
	Configure func(*supervisor.PeerConfig) error
}

// NewCluster adds the peers of a cluster to a group, without starting them.
func NewCluster(g *supervisor.Group, cfg ClusterConfig) (*supervisor.Cluster, error) {
	peers, err := cfg.place()
	if err != nil {
		return nil, err
	}
	var join []string
	for _, p := range peers {
		join = append(join, net.JoinHostPort(p.PeerHost, strconv.Itoa(p.Ports.Gossip)))
	}
	c := &supervisor.Cluster{}
	for _, p := range peers {
		p.Path, p.Dir, p.Args, p.Env = cfg.Lookupd, cfg.Dir, slices.Clone(cfg.Args), slices.Clone(cfg.Env)
		if len(peers) > 1 || len(cfg.Hosts) > 0 { // One peer on loopback runs without cluster flags, as a user's would.
			p.Join, p.Expect = join, len(peers)
		}
		if cfg.Configure != nil {
			if err := cfg.Configure(&p); err != nil {
				return nil, fmt.Errorf("configure peer %s: %w", p.Name, err)
			}
		}
		c.Peers = append(c.Peers, g.NewPeer(p))
	}
	return c, nil
}

// place returns the name and the addresses of each peer.
func (cfg ClusterConfig) place() (peers []supervisor.PeerConfig, _ error) {
	for _, h := range cfg.Hosts {
		peers = append(peers, supervisor.PeerConfig{
			Name: h.Name, Host: h.Client, PeerHost: h.Peer, Wrap: h.Wrap(),
			Ports: supervisor.PeerPorts{TCP: 4160, HTTP: 4161, Peer: 4162, Gossip: 4163},
		})
	}
	if len(peers) > 0 {
		return peers, nil
	}
	ports, err := testutil.FreePeerPorts(cfg.Peers)
	for i, p := range ports {
		peers = append(peers, supervisor.PeerConfig{
			Name: string(rune('a' + i)), Host: supervisor.Loopback, PeerHost: supervisor.Loopback, Ports: p,
		})
	}
	return peers, err
}

// StartCluster starts all peers, and waits until they are ready and have a leader that serves.
func StartCluster(ctx context.Context, c *supervisor.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := c.Start(ctx); err != nil {
		return err
	}
	_, err := c.WaitLeader(ctx)
	return err
}

// WaitFormat waits until each peer has applied at least a cluster format. A new cluster of 0.5.4 or earlier serves
// before its leader has raised the format, and until then it has no history, addresses or channel repair.
func WaitFormat(ctx context.Context, format int, peers ...*supervisor.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		for _, p := range peers {
			var status struct{ Format int }
			if err := p.GetJSON(ctx, "/v1/status", &status); err != nil {
				return err
			}
			if status.Format < format {
				return fmt.Errorf("%s has format %d, want %d", p.Name(), status.Format, format)
			}
		}
		return nil
	})
}

// Process is a peer, an nsqd or another program that tells when it is ready.
type Process interface {
	Start() error
	WaitReady(context.Context) error
}

// Start starts a process and waits until it is ready.
func Start(ctx context.Context, p Process) error {
	if err := p.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return p.WaitReady(ctx)
}

// NewNSQD adds an nsqd to a group, without starting it. It fills in the host and the ports if cfg has none.
func NewNSQD(g *supervisor.Group, cfg supervisor.NSQDConfig) (*NSQD, error) {
	cfg.Host = cmp.Or(cfg.Host, supervisor.Loopback)
	if cfg.Ports == (supervisor.NSQPorts{}) {
		ports, err := testutil.FreePorts(2)
		if err != nil {
			return nil, err
		}
		cfg.Ports = supervisor.NSQPorts{TCP: ports[0], HTTP: ports[1]}
	}
	p, err := g.NewNSQD(cfg)
	return &NSQD{Process: p, Host: cfg.Host, Ports: cfg.Ports, Data: filepath.Join(cfg.Dir, cfg.Name)}, err
}

// ErrDiverged means that two peers have different data at the same log index. Waiting does not change that.
var ErrDiverged = errors.New("two states")

// State is the part of /v1/status that tells peers' states apart.
type State struct {
	Index  uint64 `json:"index"`
	Hash   string `json:"state_hash"`
	Health string `json:"state"`
}

// CompareStates returns the states of the peers, or an error unless all have the same data at the same index.
func CompareStates(ctx context.Context, peers []*supervisor.Peer) ([]State, error) {
	states, hashes := make([]State, len(peers)), map[uint64]string{}
	var seen []string
	for i, p := range peers {
		s := &states[i]
		if err := p.GetJSON(ctx, "/v1/status", s); err != nil {
			return nil, err
		}
		if s.Hash == "" {
			return nil, fmt.Errorf("%s has no state yet", p.Name())
		}
		seen = append(seen, fmt.Sprintf("%s: %s at %d", p.Name(), s.Hash, s.Index))
		if other, ok := hashes[s.Index]; ok && other != s.Hash {
			return nil, fmt.Errorf("%w at index %d: %v", ErrDiverged, s.Index, seen)
		}
		hashes[s.Index] = s.Hash
	}
	if len(hashes) != 1 {
		return nil, fmt.Errorf("peers differ: %v", seen)
	}
	return states, nil
}

// NewestSnapshot returns the log index of the latest snapshot on a peer's disk, or 0 if there is none.
func NewestSnapshot(p *supervisor.Peer) (newest uint64) {
	directories, _ := filepath.Glob(filepath.Join(p.DataPath(), "raft", "snapshots", "*"))
	for _, dir := range directories {
		var term, index, ms uint64
		n, _ := fmt.Sscanf(filepath.Base(dir), "%d-%d-%d", &term, &index, &ms)
		if n == 3 && filepath.Ext(dir) != ".tmp" {
			newest = max(newest, index)
		}
	}
	return newest
}
