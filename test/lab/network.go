package lab

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"
)

// A Switch joins one link of each host.
type Switch string

// The two switches. Each is also the name of the hosts' links to it.
const (
	Peers   Switch = "peers"   // addresses 10.88.1.x
	Clients Switch = "clients" // addresses 10.88.2.x
)

// Address is the process's own, on the clients' switch.
const Address = "10.88.2.254"

// maxAddresses is how many addresses a switch has for hosts.
const maxAddresses = 250

// Network is the network of this process.
type Network struct {
	mu        sync.Mutex
	hosts     []*Host
	rules     []*Rule         // those in force
	addresses int             // addresses is how many have been assigned.
	delays    []time.Duration // New hosts get these in turn.
	made      int             // rules ever made, for their names
}

// New sets up the network of a process that is inside: two switches, no host.
// A process calls it once.
func New() (*Network, error) {
	if Inside() == "" {
		return nil, ErrOutside
	}
	commands := [][]string{
		{"mount", "-t", "tmpfs", "none", "/run"}, // ip and iptables keep their files there
		{"ip", "link", "set", "dev", "lo", "up"},
	}
	for _, s := range []Switch{Peers, Clients} {
		commands = append(commands,
			[]string{"ip", "link", "add", "name", string(s), "type", "bridge", "forward_delay", "0"},
			// An IPv6 link-local address would appear a second or two later, and make Chromium drop its requests.
			[]string{"ip", "link", "set", "dev", string(s), "addrgenmode", "none"},
			[]string{"ip", "link", "set", "dev", string(s), "up"})
	}
	// By default a bridge takes the lowest MAC address of its ports, so a new host could invalidate all ARP caches.
	commands = append(commands, []string{"ip", "link", "set", "dev", string(Clients), "address", "02:00:00:00:00:01"})
	commands = append(commands, []string{"ip", "addr", "add", Address + "/24", "dev", string(Clients)})
	if err := runAll(commands); err != nil {
		return nil, fmt.Errorf("set up network: %w", err)
	}
	return &Network{}, nil
}

func runAll(commands [][]string) error {
	for _, words := range commands {
		if err := run(words[0], words[1:]...); err != nil {
			return err
		}
	}
	return nil
}

// Host is one namespace of the network. Its fields do not change.
type Host struct {
	Name         string // at most 7 letters: it is part of the links' names
	Peer, Client string // its addresses on the two switches
	// Delay is added to each packet that the host sends. It is zero unless the network has a Fleet.
	Delay time.Duration

	network *Network
}

// AddHost adds a host with links to both switches.
func (n *Network) AddHost(name string) (*Host, error) {
	h, err := n.newHost(name)
	if err != nil {
		return nil, fmt.Errorf("add host %q: %w", name, err)
	}
	if err := run("ip", "netns", "add", name); err != nil {
		return nil, fmt.Errorf("add host %q: %w", name, err)
	}
	commands := [][]string{{"ip", "-n", name, "link", "set", "dev", "lo", "up"}}
	for s, address := range map[Switch]string{Peers: h.Peer, Clients: h.Client} {
		if err := h.createLink(s); err != nil {
			return nil, fmt.Errorf("add host %q: %w", name, err)
		}
		commands = append(commands,
			[]string{"ip", "-n", name, "addr", "add", address + "/24", "dev", string(s)},
			[]string{"ip", "-n", name, "link", "set", "dev", string(s), "up"},
			[]string{"ip", "link", "set", "dev", h.port(s), "up"},
			[]string{"ip", "link", "set", "dev", h.port(s), "master", string(s)})
	}
	if err := runAll(commands); err != nil {
		return nil, fmt.Errorf("add host %q: %w", name, err)
	}
	return h, nil
}

func (n *Network) newHost(name string) (*Host, error) {
	const longest = 7
	n.mu.Lock()
	defer n.mu.Unlock()
	if name == "" || len(name) > longest {
		return nil, fmt.Errorf("a name has 1 to %d letters", longest)
	}
	if slices.ContainsFunc(n.hosts, func(h *Host) bool { return h.Name == name }) {
		return nil, errors.New("there is one of that name")
	}
	number, err := n.nextAddressLocked()
	if err != nil {
		return nil, err
	}
	h := &Host{Name: name, Peer: "10.88.1." + number, Client: "10.88.2." + number, network: n}
	if len(n.delays) > 0 {
		h.Delay = n.delays[len(n.hosts)%len(n.delays)]
	}
	n.hosts = append(n.hosts, h)
	return h, nil
}

// nextAddressLocked returns the last byte of an unused address.
func (n *Network) nextAddressLocked() (string, error) {
	if n.addresses == maxAddresses {
		return "", fmt.Errorf("all %d addresses are in use", maxAddresses)
	}
	n.addresses++
	return strconv.Itoa(n.addresses), nil
}

// addAddress gives the host another address on the clients' switch. Its connections still come from the first one.
func (h *Host) addAddress() (string, error) {
	h.network.mu.Lock()
	number, err := h.network.nextAddressLocked()
	h.network.mu.Unlock()
	if err != nil {
		return "", err
	}
	address := "10.88.2." + number
	return address, run("ip", "-n", h.Name, "addr", "add", address+"/24", "dev", string(Clients))
}

// Hosts returns all hosts, in the order in which they were added.
func (n *Network) Hosts() []*Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.hosts)
}

// NamespacePath is the file that stands for the host's network.
func (h *Host) NamespacePath() string { return "/run/netns/" + h.Name }

// Wrap returns the command that runs another one on the host; the process id
// stays.
func (h *Host) Wrap() []string { return []string{"nsenter", "--net=" + h.NamespacePath()} }

// port is the switch's end of a link.
func (h *Host) port(s Switch) string { return h.Name + "-" + string(s) }

// Plug connects the host to a switch, as it is from the start.
func (h *Host) Plug(s Switch) error {
	return run("ip", "link", "set", "dev", h.port(s), "master", string(s))
}

// Unplug takes the host's cable out of a switch: what it sends goes nowhere, its
// own end stays up.
func (h *Host) Unplug(s Switch) error {
	return run("ip", "link", "set", "dev", h.port(s), "nomaster")
}

// LinkDown switches the host's own end of a link off, LinkUp on again.
func (h *Host) LinkDown(s Switch) error {
	return run("ip", "-n", h.Name, "link", "set", "dev", string(s), "down")
}

// LinkUp undoes LinkDown.
func (h *Host) LinkUp(s Switch) error {
	return run("ip", "-n", h.Name, "link", "set", "dev", string(s), "up")
}
