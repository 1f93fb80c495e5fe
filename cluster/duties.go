package cluster

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/lookupd/lookupd/cluster/orphans"
	"github.com/lookupd/lookupd/cluster/peerpb"
	"github.com/lookupd/lookupd/fsm"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

// duties is what the leader does on its own during its term. A new leader begins anew.
type duties struct {
	*peer
	proposer    *proposer
	configurer  *configurer
	withdrawals withdrawals

	pilot   atomic.Pointer[autopilot.Autopilot] // while this peer leads
	orphans atomic.Pointer[[]orphans.Group]     // while this peer leads
}

// run does the duties while this peer leads. It drains raft's notifications, on which
// raft's main loop blocks.
func (d *duties) run(ctx context.Context, notify <-chan bool) {
	end := func() {}
	defer func() { end() }()
	for {
		select {
		case <-ctx.Done():
			return
		case leads := <-notify:
			end()
			end = func() {}
			if leads {
				end = d.begin(ctx)
			}
		}
	}
}

// begin starts the duties of a term. end waits until they have ended.
func (d *duties) begin(ctx context.Context) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { d.beginTerm(ctx) })
	running.Go(func() { d.endTombstones(ctx) })
	running.Go(func() { d.finishDrains(ctx) })
	running.Go(func() { d.endOrphans(ctx) })
	running.Go(func() { d.raiseFormat(ctx) })
	running.Go(func() { d.runAutopilot(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// beginTerm puts the first command of the term into the log: only when an
// entry of its own term is applied does a leader know what older terms
// committed, and raft's own first entry never reaches the state machine.
func (d *duties) beginTerm(ctx context.Context) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, forwardWithin)
		err := d.proposer.appendOwn(attempt, registry.Noop{})
		cancel()
		if err == nil {
			return
		}
		d.log.Debug("first command of the term", "err", err)
		d.leader.sleep(ctx, retryAfter)
	}
}

// endTombstones ends each tombstone when TombstoneLifetime has passed since
// this leader first saw it, on its monotonic clock. A new leader counts anew;
// that can only lengthen one.
func (d *duties) endTombstones(ctx context.Context) {
	lifetime := d.cfg.TombstoneLifetime
	seen := map[registry.EndTombstone]time.Time{}
	every(ctx, min(max(lifetime/50, 10*time.Millisecond), time.Second/2), func(ctx context.Context) {
		var tombstones []registry.EndTombstone
		if err := d.View(func(v *store.View) error { tombstones = v.Tombstones(); return nil }); err != nil {
			d.log.Error("cannot read the registry, so tombstones stay: trying again", "err", err)
			return
		}
		before, now := seen, time.Now()
		seen = map[registry.EndTombstone]time.Time{}
		var due []registry.Command
		for _, found := range tombstones {
			t := found // the command leaves one alone that was set again
			first, known := before[t]
			if !known {
				first = now
			}
			seen[t] = first
			if now.Sub(first) >= lifetime && len(due) < MaxProposalCommands {
				due = append(due, t)
			}
		}
		if len(due) == 0 {
			return
		}
		if _, _, err := d.proposer.Propose(ctx, due...); err != nil {
			d.log.Warn("cannot remove expired tombstones yet, trying again", "err", err)
		}
	})
}

const raiseEvery = 2 * time.Second

// isA316488 reports whether an answer is of that build, whose format 2 lacks FinishDrain and the log
// index of a drain mark. It does not say where its V1 port is; all later builds do.
func isA316488(answer *peerpb.StatusResponse) bool {
	return len(answer.GetAbout()) > 0 && !bytes.Contains(answer.GetAbout(), []byte(`"tcp_address":`))
}

// raiseFormat raises the cluster format to the newest that every member of the
// configuration knows. A leader that knows no newer one has nothing to do.
func (d *duties) raiseFormat(ctx context.Context) {
	for ; ctx.Err() == nil; d.leader.sleep(ctx, raiseEvery) {
		if format, _ := d.fsm.Format(); format >= fsm.NewestFormat {
			return
		}
		if err := d.tryRaiseFormat(ctx); err != nil {
			d.log.Debug("cluster format not raised", "err", err)
		}
	}
}

// tryRaiseFormat asks all members what they know. One that does not answer may
// run an old release by now, so it holds the format back.
func (d *duties) tryRaiseFormat(ctx context.Context) error {
	unlock, err := d.configurer.lock(ctx) // nobody joins meanwhile, and the state is up to date
	if err != nil {
		return err
	}
	defer unlock()
	members := slices.Collect(maps.Keys(d.servers()))
	answers := d.askAll(ctx, members)
	oldest := d.ownStatus()
	for _, id := range members {
		if answers[id].GetFormat() < oldest.GetFormat() {
			oldest = answers[id]
		}
	}
	raise := registry.RaiseFormat{Format: int(oldest.GetFormat()), Release: oldest.GetVersion()}
	if format, _ := d.fsm.Format(); raise.Format <= format {
		return nil
	}
	if err := d.proposer.appendOwn(ctx, raise); err != nil {
		return err
	}
	d.log.Info("from now on only peers with release "+raise.Release+" or newer can join", "format", raise.Format)
	return nil
}

// OrphanGroup is the sessions of a peer that is lost or has restarted.
type OrphanGroup = orphans.Group

// endOrphans ends the sessions of peers that have not answered this leader for
// InactiveTimeout, and those of earlier starts of peers that are back.
func (d *duties) endOrphans(ctx context.Context) {
	defer d.orphans.Store(nil)
	// Peers that were removed or replaced and have no session left, each with the index of its
	// last batch: only its own batches open sessions of a peer.
	former := map[registry.NodeID]uint64{}
	orphans.Duty{
		Term: d.raft.CurrentTerm(), Timeout: d.cfg.InactiveTimeout, Grace: d.cfg.ReturnGrace, Log: d.log,
		Ask: func(ctx context.Context) map[registry.NodeID]orphans.Peer {
			var ids []registry.NodeID
			members := d.servers()
			err := d.View(func(v *store.View) error {
				ids = slices.DeleteFunc(v.SessionPeers(), func(id registry.NodeID) bool {
					_, _, _, last, _ := v.Origin(id)
					if !members[id] && former[id] != last && !v.HasSession(id) {
						former[id] = last
					}
					return !members[id] && former[id] == last
				})
				return nil
			})
			if err != nil {
				d.log.Error("cannot remove the nsqds of lost peers from lookups yet, trying again", "err", err)
			}
			answers := d.askAll(ctx, ids)
			peers := map[registry.NodeID]orphans.Peer{d.id: {Alive: true, Epoch: d.epoch}}
			for _, id := range ids {
				peers[id] = orphans.Peer{Alive: answers[id] != nil, Epoch: answers[id].GetEpoch(), Unavailable: answers[id].GetUnavailable()}
			}
			return peers
		},
		Publish:        func(groups []orphans.Group) { d.orphans.Store(&groups) },
		View:           d.View,
		LastWithdrawal: d.withdrawals.last,
		End: func(ctx context.Context, commands []registry.Command) bool {
			for part := range slices.Chunk(commands, maxBatchCommands/sessionCommands) {
				if _, _, err := d.proposer.Propose(ctx, part...); err != nil {
					return false
				}
			}
			return true
		},
	}.Run(ctx)
}

// Orphans returns, as the leader counts them, the groups of sessions that are
// orphans or would be if there were any. Without a leader that answers it
// returns none.
func (p *peer) Orphans(ctx context.Context) (groups []OrphanGroup) {
	leader, _ := p.leader.current()
	if leader == "" {
		return nil
	}
	for _, g := range p.askAll(ctx, []registry.NodeID{leader})[leader].GetOrphans() {
		groups = append(groups, OrphanGroup{
			Peer: registry.NodeID(g.NodeId), Epoch: g.Epoch, EndsIn: time.Duration(g.EndsInMs) * time.Millisecond,
		})
	}
	return groups
}
