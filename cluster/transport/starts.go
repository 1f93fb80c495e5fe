package transport

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/registry"
)

// This file decides which process has a peer's ID. A later start replaces an earlier one, unless the earlier one still
// responds, or the later one lacks something that this peer has seen.

// These limit a probe, and so delay a moved peer if its previous host is gone or its previous process is frozen.
const (
	probeConnectTimeout   = 300 * time.Millisecond
	probeHandshakeTimeout = 2 * time.Second
)

// maxCountedStarts is more than a release that counts its starts ever has, and less than an epoch from the clock.
const maxCountedStarts = 1 << 20

// Progress is how far a peer's data go: its raft term and the last index of its log. It never
// goes back. When a later leader replaces entries, its term is stored first.
type Progress struct{ Term, Index uint64 }

func (p Progress) before(q Progress) bool {
	return p.Term < q.Term || p.Term == q.Term && p.Index < q.Index
}

// start is the latest start of a peer that this one has admitted.
type start struct {
	epoch      uint64
	run        string // It is "" while only the epoch is known.
	protocol   uint32
	advertised string
	// reachedAt is where this peer has last dialed the process. It is "" if that has failed.
	reachedAt string
	// copyRun is a later process that has appeared while this one responded.
	copyRun string
	// refusedOldData is true if a process with older data has been refused since this one last responded.
	refusedOldData bool

	// These also cover the earlier starts.
	seen     Progress
	activeAt string // activeAt is the advertised address of the last start that has shown any progress.
}

// check returns why r may not take the place of s. The checks for old data are only made if wary is true.
func (s start) check(r remote, wary bool) error {
	if r.run == s.run {
		return s.checkEpoch(r)
	}
	wary = wary && r.ours && r.began != Progress{}
	switch {
	case r.run == s.copyRun:
		return fmt.Errorf("%w: an earlier start of %s is still running", ErrDuplicateID, r.node)
	case wary && r.protocol < thisProtocol && s.epoch > r.epoch+maxCountedStarts:
		return fmt.Errorf("%w: %s says %d after %d", ErrBeforeUpgrade, r.node, r.epoch, s.epoch)
	case wary && r.began.before(s.seen):
		return fmt.Errorf("%w: %s was seen at entry %d of term %d, and starts at entry %d of term %d",
			ErrOldCopy, r.node, s.seen.Index, s.seen.Term, r.began.Index, r.began.Term)
	case wary && r.previousEpoch < s.epoch && s.epoch < r.epoch && r.hasLeft(s.activeAt):
		// This is what a moved peer has left on its old host. A peer that has merely gone back keeps its address.
		return fmt.Errorf("%w: %s has last run at %s, and the data at %.256s lack that start",
			ErrOldCopy, r.node, s.activeAt, r.advertised)
	case r.epoch == s.epoch && s.run != "":
		return fmt.Errorf("%w: %s, epoch %d", ErrDuplicateID, r.node, r.epoch)
	}
	return s.checkEpoch(r)
}

func (s start) checkEpoch(r remote) error {
	if r.epoch < s.epoch {
		return fmt.Errorf("%w: %s says %d after %d", ErrOldEpoch, r.node, r.epoch, s.epoch)
	}
	return nil
}

// hasLeft reports whether r is known to advertise another address.
func (r remote) hasLeft(address string) bool {
	return address != "" && r.advertised != "" && r.advertised != address
}

// start returns the latest start of a peer.
func (cs *conns) start(node registry.NodeID) start {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return cs.latest[node]
}

// editStart changes the latest start of a peer, unless no process of that peer is known.
func (cs *conns) editStart(node registry.NodeID, edit func(*start)) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if s := cs.latest[node]; s.run != "" {
		edit(&s)
		cs.latest[node] = s
	}
}

// Epoch returns the latest start of a peer that this one has admitted, or 0.
func (n *Network) Epoch(node registry.NodeID) uint64 { return n.conns.start(node).epoch }

// RefusedOldData reports whether a process of a peer was refused for its older data, and none has responded since.
func (n *Network) RefusedOldData(node registry.NodeID) bool {
	return n.conns.start(node).refusedOldData
}

// Saw notes how far a peer's data go for certain. Its next start must not be behind that. While
// the present start is not known, because this peer has just joined, nothing is noted: the
// next connection might be of the same start.
func (n *Network) Saw(node registry.NodeID, now Progress) {
	var moved bool
	var address string
	n.conns.editStart(node, func(s *start) {
		s.refusedOldData = false
		if s.seen.before(now) {
			s.seen = now
		}
		address = s.advertised
		moved = now != Progress{} && s.activeAt != address
		if moved {
			s.activeAt = address
		}
	})
	if moved && n.cfg.SawActive != nil {
		n.cfg.SawActive(node, address)
	}
}

// noteDial records the outcome of a dial to an address. admitted is nil if the peer was not there.
func (cs *conns) noteDial(node registry.NodeID, address string, admitted *conn) {
	cs.editStart(node, func(s *start) {
		switch {
		case admitted != nil && admitted.run == s.run:
			s.reachedAt = address
		case admitted == nil && address == s.reachedAt:
			s.reachedAt, s.copyRun = "", ""
		}
	})
}

// findCopy marks r as a copy if it is a new start of a peer whose previous process still responds. A process locks its
// data directory, so the two cannot share one. The mark stays until a dial fails, because a second probe may be slower.
func (n *Network) findCopy(r remote) {
	previous := n.conns.start(r.node)
	if !r.ours || r.epoch <= previous.epoch || previous.reachedAt == "" || r.run == previous.copyRun {
		return
	}
	if found, err := n.probe(previous.reachedAt, r.node); err == nil && found.run == previous.run {
		n.conns.editStart(r.node, func(s *start) {
			// Another handshake may have admitted r meanwhile, and that is final.
			if s.run == previous.run && s.reachedAt != "" {
				s.copyRun = r.run
			}
		})
	}
}

// probe finds out which process of a peer is at an address. It admits nobody.
func (n *Network) probe(address string, node registry.NodeID) (remote, error) {
	c, err := n.cfg.Stack.Dial(n.ctx, net.Dialer{Timeout: probeConnectTimeout}, "tcp", address)
	if err != nil {
		return remote{}, err
	}
	ctx, cancel := context.WithTimeout(n.ctx, probeHandshakeTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = c.Close() }) // Only the handshake was sent on it.
	_, found, err := n.exchange(c, node, peerpb.Kind_KIND_CALLS)
	return found, err
}
