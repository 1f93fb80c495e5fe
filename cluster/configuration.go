package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/cluster/transport"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/logring"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// changeWithin bounds one change of the configuration, from the queue to its
// commit; raft itself bounds only the first.
const changeWithin = 10 * time.Second

// configurer changes raft's configuration and hands over leadership while this peer
// leads: peers join, become voters and are removed.
type configurer struct {
	*peer
	reader *reader
	busy   chan struct{} // holds one while the configuration is being changed here
	logged logring.Repeats
}

// lock lets one change of the configuration at a time go on, on a
// leader whose state has all earlier ones. Only a leader gets it.
func (c *configurer) lock(ctx context.Context) (unlock func(), err error) {
	if !c.isOpen() || c.raft.State() != raft.Leader {
		return nil, raft.ErrNotLeader
	}
	select {
	case c.busy <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	unlock = func() { <-c.busy }
	wait, cancel := context.WithTimeout(ctx, changeWithin)
	defer cancel()
	if err := c.reader.termApplied(wait, c.raft.CurrentTerm()); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// change makes one change of the configuration and waits until it is
// committed and this peer's state has seen it, at most changeWithin. The caller
// holds the lock: begin gets the index of the configuration that it
// is meant for.
func (c *configurer) change(ctx context.Context, begin func(prev uint64) raft.IndexFuture) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeWithin)
	defer cancel()
	future := begin(c.fsm.ConfigurationIndex())
	if err := awaitFuture(ctx, future); err != nil {
		return 0, fmt.Errorf("cannot change the members of the cluster: %w", err)
	}
	return future.Index(), c.fsm.WaitApplied(ctx, future.Index())
}

// join adds a peer to the configuration as a non-voter; autopilot makes it a voter
// when it has caught up and stayed stable. Any member tells the cluster id to a peer
// that is in the configuration already.
func (c *configurer) join(ctx context.Context, req *peerpb.JoinRequest) *peerpb.JoinResponse {
	id := transport.From(ctx)
	leader, _ := c.leader.current()
	answer := &peerpb.JoinResponse{Code: peerpb.Code_CODE_OK, ClusterId: c.ClusterID(), LeaderId: string(leader)}
	if c.ClusterID() == "" || !c.isOpen() {
		answer.Code, answer.Reason = peerpb.Code_CODE_NOT_READY, "it is starting"
		return answer
	}
	if c.servers()[id] && c.configurationIsCommitted() {
		return answer
	}
	answer.ClusterId = ""
	if c.servers()[id] { // a later leader may not know of it
		answer.Code, answer.Reason = peerpb.Code_CODE_UNAVAILABLE, "its membership is not committed yet"
		return answer
	}
	if format, release := c.fsm.Format(); int(req.Format) < format {
		answer.Code, answer.Format, answer.Release = peerpb.Code_CODE_REFUSED, uint32(format), release
		return answer
	}
	if c.raft.State() != raft.Leader {
		answer.Code = peerpb.Code_CODE_NOT_LEADER
		return answer
	}
	if err := c.add(ctx, id); err != nil {
		if !c.logged.Seen(fmt.Sprint(id, err)) {
			c.log.Warn("peer cannot join yet, it keeps trying", "peer", id, "address", req.PeerAddress, "err", err)
		}
		answer.Code, answer.Reason = peerpb.Code_CODE_UNAVAILABLE, err.Error()
		return answer
	}
	answer.ClusterId = c.ClusterID()
	return answer
}

// add adds a non-voter. A peer that lost its disk comes back under its name
// with a new id: the dead id of that name goes first, so that promoting the new
// one does not raise the number of voters.
func (c *configurer) add(ctx context.Context, id registry.NodeID) error {
	unlock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	for old := range c.servers() {
		if old.Name() != id.Name() {
			continue
		}
		if err := c.isGone(ctx, old); err != nil {
			return err
		}
		c.log.Info("peer came back with a new id: removing its old one", "name", id.Name(), "old", old, "new", id)
		if _, err := c.removeServer(ctx, old); err != nil {
			return fmt.Errorf("cannot remove peer %s: %w", old, err)
		}
		c.net.CloseConnections(old)
	}
	_, err = c.change(ctx, func(prev uint64) raft.IndexFuture {
		return c.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(id), prev, changeWithin)
	})
	if err != nil {
		return fmt.Errorf("cannot add peer %s: %w", id, err)
	}
	c.log.Info("peer joined the cluster", "peer", id)
	return nil
}

var errSameName = errors.New("another peer has this name; start the new one with another -node-name and an empty data directory")

// isGone returns nil if no process runs as id: another peer answers where it was, or nothing
// listens there. If no connection comes about, the network may be broken: then no peer of the
// cluster may have heard it for InactiveTimeout. This peer, which leads, need not be able to
// dial itself.
func (c *configurer) isGone(ctx context.Context, id registry.NodeID) error {
	if id == c.id {
		return fmt.Errorf("%w: %s leads the cluster", errSameName, id)
	}
	asking, cancel := context.WithTimeout(ctx, askWithin) // longer than an attempt to connect
	defer cancel()
	err := c.net.Call(asking, id, &peerpb.StatusRequest{}, &peerpb.StatusResponse{})
	switch {
	case err == nil:
		return fmt.Errorf("%w: %s is running", errSameName, id)
	case errors.Is(err, transport.ErrWrongPeer):
		return nil
	case asking.Err() != nil, !errors.Is(err, transport.ErrUnreachable), refused(err), c.sees(id):
		return fmt.Errorf("%w: %s may still be running: %w", errSameName, id, err)
	case errors.Is(err, syscall.ECONNREFUSED), !c.heard(ctx, id, c.cfg.InactiveTimeout):
		return nil
	}
	return fmt.Errorf("%s had this name, and may be running behind a broken network. It is replaced when no peer has heard it for %s. "+
		"If it is gone for good, run 'lookupctl peer remove %s' now: %w", id, c.cfg.InactiveTimeout, id, err)
}

// sees reports whether gossip takes a peer for alive: other peers may reach it where this one
// cannot.
func (p *peer) sees(id registry.NodeID) bool {
	if !p.isOpen() {
		return false
	}
	_, alive := p.gossip.Find(id)
	return alive
}

// heard reports whether a peer of the cluster may have heard id within that time. This one
// knows only of its own term.
func (p *peer) heard(ctx context.Context, id registry.NodeID, within time.Duration) bool {
	if !p.isOpen() {
		return false
	}
	if _, since := p.leader.current(); time.Since(since) < within {
		return true
	}
	if age := p.contacts.age(id); age >= 0 && time.Duration(age)*time.Millisecond < within {
		return true
	}
	for _, answer := range p.askAll(ctx, slices.Collect(maps.Keys(p.servers()))) {
		if age, heard := heardBy(answer, id); heard && age < within {
			return true
		}
	}
	return false
}

// heardBy returns how long ago the peer that gave an answer heard id.
func heardBy(answer *peerpb.StatusResponse, id registry.NodeID) (age time.Duration, heard bool) {
	var about PeerStatus
	if err := json.Unmarshal(answer.About, &about); err != nil {
		return 0, false // it is about to start
	}
	for _, contact := range about.Contacts {
		if contact.ID == id {
			return time.Duration(contact.AgeMS) * time.Millisecond, true
		}
	}
	return 0, false
}

// refused reports whether it was the peer itself that refused to be dialled.
func refused(err error) bool {
	return slices.ContainsFunc([]error{
		transport.ErrHandshake, transport.ErrCertificate, transport.ErrForeignCluster, transport.ErrOldEpoch, transport.ErrOldCopy, transport.ErrDuplicateID, transport.ErrBusy,
		transport.ErrRemoved, transport.ErrNoCluster, transport.ErrProtocolVersion, transport.ErrClosed,
	}, func(refusal error) bool { return errors.Is(err, refusal) })
}

// remove takes a peer out of the configuration, on the leader.
func (c *configurer) remove(ctx context.Context, req *peerpb.RemoveRequest) *peerpb.RemoveResponse {
	id := registry.NodeID(req.NodeId)
	answer := &peerpb.RemoveResponse{}
	unlock, err := c.lock(ctx)
	if err != nil {
		answer.Code = peerpb.Code_CODE_NOT_LEADER // or not yet
		return answer
	}
	defer unlock()
	before, after, known := c.afterRemoval(ctx, id)
	answer.Before = &peerpb.Voters{All: uint32(before.Voters), Up: uint32(before.Up)}
	answer.After = &peerpb.Voters{All: uint32(after.Voters), Up: uint32(after.Up)}
	switch {
	case !known:
		answer.Code = peerpb.Code_CODE_UNKNOWN_PEER
	case after.Voters == 0:
		answer.Code = peerpb.Code_CODE_REFUSED
	case req.DryRun && (after.HaveQuorum() || req.Force):
		answer.Code = peerpb.Code_CODE_OK
	case !after.HaveQuorum() && !req.Force:
		answer.Code = peerpb.Code_CODE_WOULD_LOSE_QUORUM
	case id == c.id:
		answer.Code = peerpb.Code_CODE_LEADS
	default:
		answer.Code = peerpb.Code_CODE_OK
		if answer.Index, err = c.removeServer(ctx, id); err != nil {
			c.log.Warn("removal of a peer is not confirmed: if 'lookupctl status' still lists it, remove it again", "peer", id, "err", err)
			answer.Code = peerpb.Code_CODE_UNAVAILABLE
			return answer
		}
		c.log.Info("peer removed", "peer", id, "voters", after.Voters, "can_lose", after.CanLose, "asked", transport.From(ctx), "index", answer.Index)
		if id != transport.From(ctx) { // who asked for its own removal is to have the answer
			c.net.CloseConnections(id)
		}
	}
	return answer
}

// removeServer removes a peer for good. The registry must have a batch of it: this is how the
// others know it as removed, refuse it and tell it so (isRemoved).
func (c *configurer) removeServer(ctx context.Context, id registry.NodeID) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, changeWithin)
	defer cancel()
	known := false
	err = c.View(func(v *store.View) error {
		_, _, _, _, known = v.Origin(id)
		return nil
	})
	if err == nil && !known {
		var first []byte
		if first, err = fsm.EncodeBatch(fsm.Batch{Origin: id, Commands: []registry.Command{registry.Noop{}}}); err == nil {
			err = awaitFuture(ctx, c.raft.Apply(first, changeWithin))
		}
	}
	if err != nil {
		return 0, err
	}
	return c.change(ctx, func(prev uint64) raft.IndexFuture { return c.raft.RemoveServer(raft.ServerID(id), prev, changeWithin) })
}

// afterRemoval counts the voters of now and of a configuration without id.
func (c *configurer) afterRemoval(ctx context.Context, id registry.NodeID) (before, after Voters, known bool) {
	voters := c.voters()
	up := c.askAll(ctx, voters).serving()
	rest, restUp := 0, 0
	for _, v := range voters {
		if v == id {
			continue
		}
		rest++
		if up[v] != nil {
			restUp++
		}
	}
	return api.NewVoters(len(voters), len(up)), api.NewVoters(rest, restUp), c.servers()[id]
}

// promote makes a non-voter a voter, unless it was removed meanwhile.
func (c *configurer) promote(ctx context.Context, id raft.ServerID, address raft.ServerAddress) (uint64, error) {
	unlock, err := c.lock(ctx)
	if err != nil {
		return 0, err
	}
	defer unlock()
	if !c.servers()[registry.NodeID(id)] {
		return 0, fmt.Errorf("cannot make peer %s a voter: %w", id, ErrUnknownPeer)
	}
	return c.change(ctx, func(prev uint64) raft.IndexFuture {
		return c.raft.AddVoter(id, address, prev, changeWithin)
	})
}
