package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/usage"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// These are the limits of a Config.
const (
	MaxPeers = 9
	MaxNSQDs = 9
	MaxLoad  = 500 // A peer accepts 512 connections per IP address.
)

const (
	portStep  = 100  // from a peer's ports to those of the next
	portShift = 1000 // ports move by this when one is taken
	maxShifts = 20

	startTimeout   = 3 * time.Minute  // for the whole cluster
	connectTimeout = 35 * time.Second // nsqd retries a failed connection after 15 s.
	stopTimeout    = 20 * time.Second
	readyTimeout   = 30 * time.Second // for one process
	electTimeout   = 30 * time.Second
)

// programs are the executables that dev runs; those of NSQ may be "".
type programs struct{ lookupd, nsqd, nsqadmin string }

// findPrograms validates the size and locates the executables.
func (cfg Config) findPrograms() (p programs, err error) {
	for _, limit := range []struct {
		name                string
		n, minimum, maximum int
	}{{"peers", cfg.Peers, 1, MaxPeers}, {"nsqd", cfg.NSQDs, 0, MaxNSQDs}, {"load", cfg.Load, 0, MaxLoad}} {
		if limit.n < limit.minimum || limit.n > limit.maximum {
			return p, usage.Errorf("--%s %d: want %d to %d", limit.name, limit.n, limit.minimum, limit.maximum)
		}
	}
	if p.lookupd, err = FindLookupd(); err != nil {
		return p, err
	}
	p.nsqd, _ = exec.LookPath("nsqd")         // optional
	p.nsqadmin, _ = exec.LookPath("nsqadmin") // optional
	if p.nsqd == "" && cfg.RequireNSQD && cfg.NSQDs > 0 {
		err = fmt.Errorf("nsqd is not on PATH, which --nsqd %d requires; install it or omit --nsqd", cfg.NSQDs)
	}
	return p, err
}

// FindLookupd looks next to this executable, then on PATH.
func FindLookupd() (string, error) {
	if self, err := os.Executable(); err == nil {
		if found, err := exec.LookPath(filepath.Join(filepath.Dir(self), "lookupd")); err == nil {
			return found, nil
		}
	}
	found, err := exec.LookPath("lookupd")
	if err != nil {
		return "", fmt.Errorf("lookupd is neither next to lookupctl nor on PATH: build both with make: %w", err)
	}
	return found, nil
}

// portLayout holds the ports of all processes of dev.
type portLayout struct {
	peers []supervisor.PeerPorts
	nsqds []supervisor.NSQPorts
	admin int
}

// layout returns the ports that documentation shows, moved by shift.
func layout(cfg Config, shift int) portLayout {
	ports := portLayout{admin: shift + 4171}
	for i := range cfg.NSQDs {
		first := shift + 4150 + portStep*i
		ports.nsqds = append(ports.nsqds, supervisor.NSQPorts{TCP: first, HTTP: first + 1})
	}
	for i := range cfg.Peers {
		first := shift + 4160 + portStep*i
		ports.peers = append(ports.peers,
			supervisor.PeerPorts{TCP: first, HTTP: first + 1, Peer: first + 2, Gossip: first + 3})
	}
	return ports
}

func (p portLayout) all() []int {
	all := []int{p.admin}
	for _, nsqd := range p.nsqds {
		all = append(all, nsqd.TCP, nsqd.HTTP)
	}
	for _, peer := range p.peers {
		all = append(all, peer.TCP, peer.HTTP, peer.Peer, peer.Gossip)
	}
	return all
}

// freeLayout moves all ports together until none is taken.
func freeLayout(cfg Config) (portLayout, error) {
	for i := range maxShifts {
		if ports := layout(cfg, i*portShift); supervisor.PortsFree(ports.all()...) {
			return ports, nil
		}
	}
	first := layout(cfg, 0).all()
	return portLayout{}, fmt.Errorf("%w: tried %d-%d and the same up to %d higher", supervisor.ErrNoPorts,
		slices.Min(first), slices.Max(first), (maxShifts-1)*portShift)
}

// cluster is what dev runs.
type cluster struct {
	group *supervisor.Group
	peers *supervisor.Cluster
	nsqds []*supervisor.Process // none if the program is not there
	admin *supervisor.Process   // nil if nsqadmin is not on PATH
	nsq   []*supervisor.Process // the nsqds and nsqadmin
	load  *supervisor.Load      // nil before start, and without --load
	ports portLayout
	cfg   Config

	mu sync.Mutex // mu lets one subcommand run at a time.
}

// newCluster makes the processes, without starting them.
func newCluster(p programs, dir string, cfg Config) (*cluster, error) {
	ports, err := freeLayout(cfg)
	if err != nil {
		return nil, err
	}
	c := &cluster{group: supervisor.NewGroup(), ports: ports, cfg: cfg}
	// The lookupd on PATH may predate -repair-channels. It would reject the flag, but it ignores the variable.
	const repair = "LOOKUPD_REPAIR_CHANNELS"
	c.peers = c.group.NewCluster(supervisor.ClusterConfig{
		Path: p.lookupd, Dir: dir, Ports: ports.peers, Env: []string{repair + "=" + cmp.Or(os.Getenv(repair), "true")},
	})
	for i, ports := range ports.nsqds {
		name := "nsqd" // The first has no suffix, so it keeps its data when --nsqd changes.
		if i > 0 {
			name += strconv.Itoa(i + 1)
		}
		if p.nsqd == "" {
			break
		}
		nsqd, err := c.group.NewNSQD(supervisor.NSQDConfig{
			Name: name, Path: p.nsqd, Dir: dir, Ports: ports,
			Lookupds: c.peers.TCPAddresses(),
		})
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		c.nsqds = append(c.nsqds, nsqd)
	}
	c.nsq = slices.Clone(c.nsqds)
	if p.nsqadmin != "" {
		c.admin = c.group.NewNSQAdmin(supervisor.NSQAdminConfig{
			Name: "nsqadmin", Path: p.nsqadmin, Dir: dir, Port: ports.admin, Lookupds: c.peers.HTTPAddresses(),
		})
		c.nsq = append(c.nsq, c.admin)
	}
	return c, nil
}

func (c *cluster) close() (err error) {
	if c.load != nil {
		err = c.load.Close()
	}
	return errors.Join(err, c.group.Close())
}

// start starts everything and waits until it serves.
func (c *cluster) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := c.peers.Start(ctx); err != nil {
		return err
	}
	if _, err := c.peers.WaitLeader(ctx); err != nil {
		return err
	}
	for _, p := range c.nsq {
		if err := p.Start(); err != nil {
			return err
		}
		if err := p.WaitReady(ctx); err != nil {
			return err
		}
	}
	if c.cfg.Load == 0 {
		return nil
	}
	const ping = 15 * time.Second // as nsqd does
	var err error
	if c.load, err = supervisor.StartLoad(c.peers.TCPAddresses(), c.cfg.Load, ping); err != nil {
		return err
	}
	if err := c.load.WaitDeclared(ctx); err != nil {
		return err
	}
	// The peers respond to an nsqd before they commit its registrations.
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		all, err := registrations(ctx, c.peers.Peers[0])
		if err == nil && len(all) < c.cfg.Load {
			err = fmt.Errorf("only %d of %d simulated nsqds are registered", len(all), c.cfg.Load)
		}
		return err
	})
}

// describe tells the user what runs where, and what to try.
func (c *cluster) describe(ctx context.Context) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, "  "+format+"\n", args...) }
	connected := c.waitSessions(ctx)
	ctx, cancel := context.WithTimeout(ctx, electTimeout)
	defer cancel()
	leader, err := c.peers.WaitLeader(ctx)
	for _, p := range c.peers.Peers {
		role := "follower"
		if p == leader {
			role = "leader"
		}
		line("ok %s  tcp %d  http %d  %s", p.Name(), p.Ports().TCP, p.Ports().HTTP, role)
	}
	for i, p := range c.nsqds {
		line("ok %-8s  %d/%d  on %d of %d peers", p.Name(), c.ports.nsqds[i].TCP, c.ports.nsqds[i].HTTP, connected[i],
			len(c.peers.Peers))
	}
	if c.admin != nil {
		line("ok %-8s  http://%s", c.admin.Name(), supervisor.Address(c.ports.admin))
	}
	last := c.peers.Peers[len(c.peers.Peers)-1]
	if c.load != nil {
		topics := "topic " + supervisor.LoadTopic(0)
		if n := supervisor.LoadTopics(c.cfg.Load); n > 1 {
			topics = fmt.Sprintf("topics %s to %s", supervisor.LoadTopic(0), supervisor.LoadTopic(n-1))
		}
		line("ok %-8s  %d of %s connected, %s", "load", c.load.Declared(), text.Plural(c.cfg.Load, "nsqd"), topics)
	}
	if len(c.nsqds) == 0 && c.cfg.NSQDs > 0 {
		line("-- nsqd is not on PATH, so it does not run")
	}
	if c.admin == nil {
		line("-- nsqadmin is not on PATH, so it does not run")
	}
	if len(c.nsqds) > 0 {
		line("  curl -d hello 'http://%s/pub?topic=orders'", supervisor.Address(c.ports.nsqds[0].HTTP))
	} else {
		line("  curl -X POST '%s'", c.peers.Peers[0].URL("/topic/create?topic=orders"))
	}
	line("  curl '%s'     # asked %s", last.URL("/lookup?topic=orders"), last.Name())
	if c.load != nil {
		line("  lookupctl -a %s nsqd sessions", last.HTTPAddress())
	}
	if err == nil {
		line("  lookupctl dev kill %s     # kills the leader", leader.Name())
	}
	line("Logs and data: %s", filepath.Dir(last.LogPath()))
	return b.String()
}

// waitSessions returns, for each nsqd, the number of peers to which it is
// connected, after it had time to connect to all.
func (c *cluster) waitSessions(ctx context.Context) []int {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	connected := make([]int, len(c.nsqds))
	_ = supervisor.Poll(ctx, func(ctx context.Context) error { // After a timeout, the partial counts are returned.
		for i, nsqd := range c.nsqds {
			id := supervisor.Address(c.ports.nsqds[i].TCP)
			var found api.ProducersPage
			if err := c.peers.Peers[0].GetJSON(ctx, "/v1/producers?prefix="+url.QueryEscape(id), &found); err != nil {
				return err
			}
			connected[i] = 0
			for _, p := range found.Producers {
				for _, s := range p.Sessions {
					if string(p.ID) == id && s.State == api.SessionOpen {
						connected[i]++
					}
				}
			}
			if connected[i] < len(c.peers.Peers) {
				return fmt.Errorf("%s is connected to only %d peers", nsqd.Name(), connected[i])
			}
		}
		return nil
	})
	return connected
}

// do carries out a sub-command.
func (c *cluster) do(ctx context.Context, verb, name string) (string, error) {
	var p *supervisor.Process
	var start func() error
	peer := c.peers.Peer(name) // nil for NSQ's programs
	if peer != nil {
		p, start = peer.Process, peer.Start
	} else {
		i := slices.IndexFunc(c.nsq, func(p *supervisor.Process) bool { return p.Name() == name })
		if i < 0 {
			return "", fmt.Errorf("no process named %q; processes: %s", name, c.names())
		}
		p, start = c.nsq[i], c.nsq[i].Start
	}
	if (verb == "kill" || verb == "restart") && !p.Running() {
		return "", fmt.Errorf("%s does not run; start it with: lookupctl dev start %s", name, name)
	}
	started := name + " started"
	switch verb {
	case "logs":
		return fmt.Sprintf("%s%s: %s", p.LogTail(), name, p.LogPath()), nil
	case "kill":
		if peer != nil {
			return c.kill(ctx, peer)
		}
		return fmt.Sprintf("  %s killed.", name), p.Kill()
	case "restart":
		if err := p.Stop(stopTimeout); err != nil {
			return "", err
		}
		started = name + " stopped and started"
	}
	began := time.Now()
	if err := start(); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	err := p.WaitReady(ctx)
	switch {
	case err == nil:
		return fmt.Sprintf("  %s. Ready after %.1fs.", started, time.Since(began).Seconds()), nil
	case p.Running() && len(c.peers.Running()) <= len(c.peers.Peers)/2:
		return fmt.Sprintf("  %s. Not ready: no quorum, start another.", started), nil
	}
	return "", err
}

func (c *cluster) names() string {
	var names []string
	for _, p := range c.peers.Peers {
		names = append(names, p.Name())
	}
	for _, p := range c.nsq {
		names = append(names, p.Name())
	}
	return strings.Join(names, ", ")
}

// kill sends SIGKILL to a peer, and reports what clients of the other peers saw during the failover.
func (c *cluster) kill(ctx context.Context, peer *supervisor.Peer) (string, error) {
	survivors := slices.DeleteFunc(c.peers.Running(), func(p *supervisor.Peer) bool { return p == peer })
	switch {
	case len(survivors) == 0:
		return fmt.Sprintf("  %s killed. No peer is up; nsqds and consumers keep what they know.", peer.Name()),
			peer.Kill()
	case len(survivors) <= len(c.peers.Peers)/2:
		return fmt.Sprintf("  %s killed. No quorum: %d of %d peers up; lookups answer 503, nsqds stay connected.",
			peer.Name(), len(survivors), len(c.peers.Peers)), peer.Kill()
	}
	old, err := c.peers.WaitLeader(ctx)
	if err != nil {
		return "", err
	}
	before, err := registrations(ctx, survivors[0])
	if err != nil {
		return "", err
	}
	watch, err := supervisor.NewWatch(ctx, survivors)
	if err != nil {
		return "", err
	}
	defer watch.Stop()
	began := time.Now()
	if err := peer.Kill(); err != nil {
		return "", err
	}
	election, cancel := context.WithTimeout(ctx, electTimeout)
	defer cancel()
	leader, err := c.peers.WaitLeader(election)
	if err != nil {
		return "", fmt.Errorf("%s was killed, but the others elected no new leader within %v: %w",
			peer.Name(), electTimeout, err)
	}
	said := fmt.Sprintf("New leader %s after %.1fs.", leader.Name(), time.Since(began).Seconds())
	if old != peer {
		said = fmt.Sprintf("Leader %s goes on.", leader.Name())
		time.Sleep(500 * time.Millisecond) // to see what the loss of a follower does
	}
	after, err := registrations(ctx, leader)
	if err != nil {
		return "", err
	}
	report := watch.Stop()
	lost := len(slices.DeleteFunc(before, func(r string) bool { return slices.Contains(after, r) }))
	said = fmt.Sprintf("  %s killed. %s Lookups wrong: %d, refused: %d. Registrations lost: %d.",
		peer.Name(), said, report.Wrong, report.Refused, lost)
	for _, example := range report.Examples {
		said += "\n    wrong: " + example
	}
	return said, nil
}

// registrations returns the topics of each producer, as a peer sees them.
func registrations(ctx context.Context, p *supervisor.Peer) (all []string, err error) {
	var nodes struct{ Producers []registry.Node }
	err = p.GetJSON(ctx, "/nodes", &nodes)
	for _, n := range nodes.Producers {
		for _, topic := range n.Topics {
			all = append(all, fmt.Sprint(n.ID(), " ", topic))
		}
	}
	return all, err
}
