package cluster

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/lookupd/lookupd/cluster/membership"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
	"github.com/lookupd/lookupd/store/datadir"
	"github.com/lookupd/lookupd/store/raftlog"
)

// handler answers the calls of other peers. Each part of a Node answers its own.
type handler struct{ *Node }

func (h handler) Answer(ctx context.Context, request proto.Message) proto.Message {
	switch r := request.(type) {
	case *peerpb.ForwardRequest:
		return h.appendBatch(ctx, r)
	case *peerpb.ReadIndexRequest:
		return h.readIndex(ctx)
	case *peerpb.ConfirmRequest:
		return h.answerConfirm(r)
	case *peerpb.StatusRequest:
		if r.PollTerm > 0 && h.isOpen() {
			return h.failover.handlePoll(ctx, r.PollTerm)
		}
		return h.answerStatus(ctx)
	case *peerpb.AgreeRequest:
		return h.joiner.answerAgree(r)
	case *peerpb.JoinRequest:
		return h.configurer.join(ctx, r)
	case *peerpb.RemoveRequest:
		return h.configurer.remove(ctx, r)
	case *peerpb.TransferRequest:
		return h.configurer.transfer(ctx, r)
	case *peerpb.AutopilotRequest:
		return h.duties.autopilot(ctx, r)
	}
	return nil
}

// openNetwork opens the peer port and gossip. Package transport asks about raft before
// it lets a request through; calls come in before raft is there.
func (n *Node) openNetwork() error {
	book := membership.OpenAddressBook(n.cfg.Dir, n.log)
	term, index, err := n.raftLog.Reached()
	if err != nil {
		return err
	}
	n.net = transport.New(transport.Config{
		Node: n.id, Epoch: n.epoch, Began: transport.Progress{Term: term, Index: index}, ClusterID: n.ClusterID,
		Address: n.cfg.PeerAddress, Advertise: n.cfg.PeerAdvertise,
		Resolve:   func(id registry.NodeID) (string, bool) { return n.gossip.Resolve(id) },
		ResolveIP: book.ResolveIP,
		Admit:     n.admit,
		SentAgain: func() { n.saveWanted.Store(true) },
		Handler:   handler{n}, Logger: n.log.With("component", "peer"), RaftLogger: raftLogger(n.log.With("component", "raft")),
		Term: n.term, Refuse: n.isRemoved, Committed: n.configurationIsCommitted, Leader: n.raftLeader, Member: n.isMember, Applied: n.appliedIndex, Room: n.checkSpace,
		CheckEntry: raftlog.VerifyChecksum, Epochs: book.Epochs(), SawEpoch: book.SawEpoch,
		Certificates: n.cfg.Certificates,
	})
	if err := n.net.Open(); err != nil {
		return fmt.Errorf("peer address %s: %w", n.cfg.PeerAddress, err)
	}
	n.gossip, err = membership.Open(membership.Config{
		Address: n.cfg.GossipAddress, Advertise: n.cfg.GossipAdvertise, KeyFile: n.cfg.GossipKeyFile,
		Join: n.cfg.Join, Book: book,
		Self: func() membership.Member {
			return membership.Member{
				ClusterID: n.ClusterID(), ID: n.id, Epoch: n.epoch,
				Address: n.net.AdvertiseAddr(), Expect: n.cfg.BootstrapExpect, NonVoter: n.cfg.NonVoter,
			}
		},
		Logger: n.log.With("component", "gossip"),
	})
	if err != nil {
		return err
	}
	// Before raft can vote.
	known := slices.Collect(maps.Keys(book.Epochs()))
	_, refusals := n.ask(n.ctx, slices.DeleteFunc(known, func(id registry.NodeID) bool { return id == n.id }))
	return n.oldCopy(refusals)
}

// oldCopy returns ErrOldCopy if a peer refused this one because it knows more of this one's past.
func (n *Node) oldCopy(refusals map[registry.NodeID]error) error {
	for _, err := range refusals {
		if transport.RefusedFor(err, transport.ErrOldCopy) {
			return fmt.Errorf("%s: %w: %w", n.cfg.Dir.Path("raft", "raft.db"), ErrOldCopy, err)
		}
	}
	return nil
}

// admit delays or rejects a request before Raft sees it.
func (n *Node) admit(ctx context.Context, request any) error {
	if entries, ok := request.(*raft.AppendEntriesRequest); ok && n.isOpen() {
		n.failover.delayEntries(ctx, entries)
	}
	return n.diskFull.err()
}

func (p *peer) term() uint64 {
	if !p.isOpen() {
		return 0
	}
	return p.raft.CurrentTerm()
}

// raftLeader asks raft itself: peer.leader follows it.
func (p *peer) raftLeader() registry.NodeID {
	if !p.isOpen() {
		return ""
	}
	_, id := p.raft.LeaderWithID()
	return registry.NodeID(id)
}

// appliedIndex tells which snapshots come late. It counts what raft knows to be committed as
// applied: it may be queued for the state machine, and a snapshot that arrives now comes
// after it. A log that begins right behind a snapshot has entries that this peer confirmed:
// if the snapshot came again, raft would remove them.
func (p *peer) appliedIndex() uint64 {
	index, _ := p.fsm.Applied()
	if first, err := p.raftLog.FirstIndex(); err == nil {
		index = max(index, first)
	}
	if p.isOpen() {
		index = max(index, p.raft.CommitIndex())
	}
	return index
}

// checkSpace returns an error unless a snapshot of another peer fits on the disk, with the
// state that is made of it: the pages of that take up to twice as much.
func (p *peer) checkSpace(snapshot int64) error {
	return datadir.Room(p.cfg.Dir.Path(), 3*min(snapshot, math.MaxInt64/4))
}

// isMember reports whether a peer is in the latest configuration. One that never
// proposed anything is not known as removed when it is not.
func (p *peer) isMember(id registry.NodeID) bool { return p.isOpen() && p.servers()[id] }

// isRemoved reports whether a peer was in the configuration once and is not any
// more. Ids never come back.
func (p *peer) isRemoved(id registry.NodeID) bool {
	if !p.isOpen() {
		return false
	}
	servers := p.servers()
	if len(servers) == 0 || servers[id] {
		return false
	}
	proposed := false
	err := p.View(func(v *store.View) error {
		_, _, _, _, proposed = v.Origin(id)
		return nil
	})
	return err == nil && proposed
}

// configurationIsCommitted reports whether raft's latest configuration is committed: none is
// in the log behind what this peer has applied. The founders' own, the first entry, is the same at all.
func (p *peer) configurationIsCommitted() bool {
	if !p.isOpen() {
		return false
	}
	last, err := p.raftLog.LastIndex()
	applied, _ := p.fsm.Applied()
	for index := max(applied+1, 2); err == nil && index <= last; index++ {
		var entry raft.Log
		if err = p.raftLog.GetLog(index, &entry); err == nil && entry.Type == raft.LogConfiguration {
			return false
		}
	}
	return err == nil
}
