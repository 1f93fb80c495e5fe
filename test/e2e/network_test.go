package e2e_test

import (
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// network is a lab.Network whose failures end the test.
type network struct {
	*lab.Network
	t *testing.T
}

// inOwnNetwork runs body in another process of this program, which has a network
// and mounts of its own, and waits for it.
func inOwnNetwork(t *testing.T, body func(t *testing.T, n *network)) {
	t.Helper()
	lab.InOwnNetwork(t, func(t *testing.T, n *lab.Network) { body(t, &network{n, t}) })
}

// besideSerialTests is inOwnNetwork for a long test that mostly waits, but would not survive the stalls that the
// parallel tests cause. It starts at once, and the serial tests that follow run meanwhile.
func besideSerialTests(t *testing.T, body func(t *testing.T, n *network)) {
	t.Helper()
	wait := lab.StartInOwnNetwork(t, func(t *testing.T, n *lab.Network) { body(t, &network{n, t}) })
	t.Parallel()
	wait()
}

// host adds a host.
func (n *network) host(name string) *lab.Host {
	n.t.Helper()
	h, err := n.AddHost(name)
	if err != nil {
		n.t.Fatal(err)
	}
	return h
}

// link does something to a host's link, such as (*lab.Host).Unplug.
func link(t *testing.T, do func(*lab.Host, lab.Switch) error, h *lab.Host, s lab.Switch) {
	t.Helper()
	if err := do(h, s); err != nil {
		t.Fatal(err)
	}
}

// peersOn starts a cluster with one peer on each host.
func (w *world) peersOn(hosts []*lab.Host, args ...string) *supervisor.Cluster {
	w.t.Helper()
	return w.clusterWith(lab.ClusterConfig{Hosts: hosts, Args: append([]string{"-insecure"}, args...)})
}

// nsqdOn starts an nsqd on a host.
func (w *world) nsqdOn(h *lab.Host, lookupds ...string) *nsqd {
	w.t.Helper()
	return w.startNSQD(supervisor.NSQDConfig{
		Name: "nsqd-" + h.Name, Ports: supervisor.NSQPorts{TCP: 4150, HTTP: 4151}, Host: h.Client, Wrap: h.Wrap(), Lookupds: lookupds,
	})
}
