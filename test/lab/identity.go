package lab

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// Disk says what a replacement finds in its data directory.
type Disk int

const (
	// EmptyDisk stands for a new machine, or a container without a volume.
	EmptyDisk Disk = iota
	// SameDisk stands for a container that is recreated with its volume.
	SameDisk
)

// Clone returns an nsqd that has not been started, with the host name and the broadcast address of a Plain one, as on a
// copy of its machine. The clone has another IP address and an empty disk.
func (f *Fleet) Clone(d *NSQD) (*NSQD, error) {
	h, err := f.addHost()
	if err != nil {
		return nil, err
	}
	cfg := f.newConfig(d.cfg.Lookupds, slices.Concat(d.cfg.Args, []string{"-broadcast-address=" + d.Host}))
	clone := &NSQD{Host: d.Host, Ports: d.Ports, Hostname: d.Hostname, httpAddress: hostPort(h.Client, cfg.Ports.HTTP)}
	return clone, f.install(clone, h, cfg)
}

// Replace returns an nsqd that has not been started, with the address of a stopped Plain one and a new host name.
func (f *Fleet) Replace(d *NSQD, disk Disk) (*NSQD, error) {
	if d.Running() {
		return nil, fmt.Errorf("replace %s: it is still running", d.Name())
	}
	// nsqd reports its start time in seconds, and no real host is replaced in the second in which its nsqd started.
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	cfg := f.newConfig(d.cfg.Lookupds, d.cfg.Args)
	replacement := &NSQD{Host: d.Host, Ports: d.Ports, Hostname: cfg.Name}
	if disk == SameDisk {
		cfg = d.cfg
	}
	return replacement, f.install(replacement, d.machine, cfg)
}

// Swap exchanges the addresses of two stopped Plain nsqds. Each keeps its data and its host name, as containers do that
// start in another order.
func (f *Fleet) Swap(a, b *NSQD) error {
	if a.Running() || b.Running() {
		return fmt.Errorf("swap %s and %s: one is still running", a.Name(), b.Name())
	}
	a.Host, b.Host = b.Host, a.Host
	first, second := a.machine, b.machine
	return errors.Join(f.install(a, second, a.cfg), f.install(b, first, b.cfg))
}
