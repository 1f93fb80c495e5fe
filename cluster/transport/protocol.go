package transport

import (
	"fmt"
	"strings"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// The protocol number says which releases work together. Each release raises thisProtocol, and two peers speak the
// lower of their numbers. A peer refuses one whose number is below minProtocol.
const (
	thisProtocol = 2
	minProtocol  = 1
)

// releases has the release of each protocol number.
var releases = [thisProtocol + 1]string{1: "0.6.0", 2: "0.7.0"}

// MinRelease returns the oldest release whose peers this one works with.
func MinRelease() string { return releases[minProtocol] }

// RunsPreviousRelease reports whether the latest start of a peer is known to be older than this release.
func (n *Network) RunsPreviousRelease(node registry.NodeID) bool {
	s := n.conns.start(node)
	return s.run != "" && s.protocol < thisProtocol
}

// checkProtocolLocked returns an OldPeerError if r is known to be older than MinRelease.
func (cs *conns) checkProtocolLocked(r remote) error {
	if r.protocol < minProtocol {
		return &OldPeerError{Node: r.node, Version: fmt.Sprint("protocol ", r.protocol)}
	}
	if old, ok := cs.tooOld[r.node]; ok && old.run == r.run {
		return old.err
	}
	return nil
}

// The releases before 0.6.0 have protocol 1 too, so only the version in a status response tells them from 0.6.0. The
// rest of this file can go once minProtocol is 2.

// oldProcess is a process that has reported a version before 0.6.0.
type oldProcess struct {
	run string
	err error
}

// checkVersion examines a status that has arrived on c. If the other side is older than 0.6.0, it closes all
// connections of that process, refuses further ones, and returns an OldPeerError. A version that is no number proves
// nothing, and a peer that is starting reports none.
func (n *Network) checkVersion(c *conn, status *peerpb.StatusResponse) error {
	var major, minor int
	_, err := fmt.Sscanf(strings.TrimPrefix(status.Version, "v"), "%d.%d", &major, &minor)
	if c.protocol > 1 || err != nil || major > 0 || minor >= 6 {
		return nil
	}
	old := &OldPeerError{Node: c.node, Version: fmt.Sprintf("%.64s", status.Version)}
	n.conns.mu.Lock()
	n.conns.tooOld[c.node] = oldProcess{run: c.run, err: old}
	n.conns.mu.Unlock()
	n.conns.closeIf(func(other *conn) bool { return other.run == c.run })
	n.cfg.Logger.Warn("refusing a peer whose release is too old: upgrade it (see docs/upgrade.md)",
		"peer", old.Node, "version", old.Version, "minimum", MinRelease())
	return old
}
