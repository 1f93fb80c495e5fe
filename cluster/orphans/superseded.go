package orphans

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/store"
)

const (
	// lookback is how long before the query that revealed its failure a peer may already have missed a
	// withdrawal. It covers one check interval, or one election.
	lookback = 2500 * time.Millisecond
	// maxComparisons limits the orphans per peer whose names are compared in one check, so that a
	// short outage in a large cluster does not close and reopen every session.
	maxComparisons = 256
	// settleTime is how long an nsqd may register none of an orphan's names with a serving peer before the leader
	// concludes that it no longer has them.
	settleTime = 5 * time.Second
)

// Withdrawal is the latest evidence in the log that an nsqd has given something up.
type Withdrawal struct {
	At     time.Time // When this peer applied it.
	Closed bool      // The nsqd closed a session. Otherwise it unregistered a name.
}

// suspect is a peer whose sessions no longer follow what their nsqds do.
type suspect struct {
	since     time.Time // When the leader first noticed.
	lastBatch batch
	loaded    bool
	producers []registry.ProducerID // Those that may still have an orphan at the peer.
	progress  map[registry.ProducerID]progress
}

// batch identifies the latest batch that may have opened a session of a group.
type batch struct{ epoch, index uint64 }

func lastBatch(v *store.View, g Group) batch {
	epoch, _, _, index, _ := v.Origin(g.Peer)
	if g.Epoch > 0 && epoch >= g.Epoch { // From now on, batches of earlier epochs are ignored.
		index = 0
	}
	return batch{g.Epoch, index}
}

// progress is how far an nsqd has come in registering an orphan's names with a serving peer.
type progress struct {
	missing int       // The number of names that it has not registered.
	since   time.Time // When that number last changed.
}

// hasSettled records the number of missing names, and reports whether it has been constant for settleTime.
func (s *suspect) hasSettled(producer registry.ProducerID, missing int) bool {
	if s.progress[producer].missing != missing {
		s.progress[producer] = progress{missing, time.Now()}
	}
	return missing == 0 || time.Since(s.progress[producer].since) >= settleTime
}

// superseded closes orphans before their timeout when other peers have newer information about the
// nsqd. Left open, such an orphan would keep whatever its nsqd withdraws.
type superseded struct {
	duty     Duty
	suspects map[registry.NodeID]*suspect
}

func (s *superseded) check(ctx context.Context, peers map[registry.NodeID]Peer) {
	maps.DeleteFunc(s.suspects, func(id registry.NodeID, _ *suspect) bool {
		_, known := peers[id]
		return !known
	})
	var commands []registry.Command
	err := s.duty.View(func(v *store.View) error {
		// An older state may show a session that the previous leader has closed.
		if _, term := v.Applied(); term != s.duty.Term {
			return nil
		}
		for id, peer := range peers {
			group := Group{Peer: id}
			if peer.serves() {
				group.Epoch = peer.Epoch
			}
			commands = append(commands, s.find(v, group, peers)...)
		}
		return nil
	})
	// After an error, the next check finds the same sessions again.
	if err == nil && len(commands) > 0 && s.duty.End(ctx, commands) {
		s.duty.Log.Info("closed sessions of a failed or restarted peer: other peers know these nsqds",
			"sessions", len(commands))
	}
}

// find returns the commands that close the superseded sessions of a group.
func (s *superseded) find(v *store.View, group Group, peers map[registry.NodeID]Peer) (commands []registry.Command) {
	suspect := s.track(v, group)
	failedAt := suspect.since.Add(-s.duty.AskTimeout - lookback)
	var remaining, compared []registry.ProducerID
	for _, producer := range suspect.producers {
		_, sessions, _ := v.Producer(producer)
		orphan, isOpen := group.sessionOf(sessions)
		if !isOpen {
			continue
		}
		live := liveSessions(sessions, peers)
		withdrawal := s.duty.LastWithdrawal(producer)
		outdated := withdrawal.At.After(failedAt) && (withdrawal.Closed || len(live) > 0)
		compare := !outdated && len(live) > 0 && len(compared) < maxComparisons
		if len(live) == 0 {
			delete(suspect.progress, producer)
		}
		if outdated || compare && suspect.hasSettled(producer, countMissing(v, producer, orphan.Node, live)) {
			commands = append(commands, registry.EndOrphan{
				Session: orphan, Producer: producer, Term: s.duty.Term, Lost: !outdated || withdrawal.Closed,
			})
		}
		if compare {
			compared = append(compared, producer)
		} else {
			remaining = append(remaining, producer)
		}
	}
	suspect.producers = append(remaining, compared...) // The others go first in the next check.
	return commands
}

// track returns the suspect for a group. It has producers only if the group has committed nothing
// since the previous check: a peer that still commits is slow, not lost. Its sessions are listed
// once, when that first happens.
func (s *superseded) track(v *store.View, group Group) *suspect {
	last, known := lastBatch(v, group), s.suspects[group.Peer]
	switch {
	case known == nil || known.lastBatch != last:
		since := time.Now()
		if known != nil && group.Epoch > 0 && (known.lastBatch.epoch == 0 || known.lastBatch.epoch == group.Epoch) {
			since = known.since // The peer is back, but its old sessions date from the same outage.
		}
		measured := map[registry.ProducerID]progress{}
		if known != nil && group.Epoch > 0 && known.lastBatch.epoch == group.Epoch {
			measured = known.progress // The first batch after a restart says nothing about the old sessions.
		}
		known = &suspect{since: since, lastBatch: last, progress: measured}
		s.suspects[group.Peer] = known
	case !known.loaded:
		known.loaded, known.producers = true, slices.Collect(group.NSQDs(v))
	}
	return known
}

// liveSessions returns the serving peers at which the nsqd is connected and not silent.
func liveSessions(sessions []registry.SessionState, peers map[registry.NodeID]Peer) (live []registry.NodeID) {
	for _, session := range sessions {
		if peer := peers[session.ID.Node]; peer.serves() && peer.Epoch == session.ID.Epoch && !session.Suspended {
			live = append(live, session.ID.Node)
		}
	}
	return live
}

// countMissing returns how many of the names that the lost peer holds for an nsqd are missing at the live peer that has
// the most of them.
func countMissing(v *store.View, producer registry.ProducerID, lost registry.NodeID, live []registry.NodeID) int {
	names := v.Held(lost, producer)
	fewest := len(names)
	for _, peer := range live {
		missing := 0
		for _, name := range names {
			if !v.Holds(peer, producer, name.Topic, name.Channel) {
				missing++
			}
		}
		if fewest = min(fewest, missing); fewest == 0 {
			break
		}
	}
	return fewest
}
