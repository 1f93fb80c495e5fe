package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

func lagKinds() []Kind {
	return []Kind{
		{Name: "snapshot to a lagging peer", Exclusive: true, Needs: needsFewTrailingLogs, Run: lag},
		{
			Name: "snapshot over entries that were never committed", Exclusive: true, Run: replaceLog,
			Needs: func(t *Target) string { return cmp.Or(needsFewTrailingLogs(t), needsProxies(t)) },
		},
	}
}

func needsFewTrailingLogs(t *Target) string {
	if t.TrailingLogs == 0 {
		return "peers that keep few entries behind a snapshot"
	}
	return needsPeers(3)(t)
}

// lagTimeout bounds the wait until the leader's log has grown beyond a follower:
// the entries are those of the workload.
const lagTimeout = 2 * time.Minute

// installed is what a peer logs when it has taken over a snapshot.
const installed = "loaded the registry from a snapshot"

// lag keeps a follower away until the entries that it needs are gone; it must be
// sent a snapshot.
func lag(ctx context.Context, t *Target) (string, error) {
	_, followers, err := t.roles(ctx)
	if err != nil {
		return "", err
	}
	killed, err := killAtOnce(followers[:1])
	if err != nil {
		return t.ended(ctx, killed, err)
	}
	evidence, err := t.sendSnapshot(ctx, followers[0])
	return t.ended(ctx, killed+"; "+evidence, err)
}

// replaceLog lets a leader append what no other peer gets, and keeps it away until it must
// be sent a snapshot. Then its log may not have these entries any more: as a leader it would
// send them on.
func replaceLog(ctx context.Context, t *Target) (evidence string, err error) {
	leader, followers, err := t.roles(ctx)
	if err != nil {
		return "", err
	}
	victim := leader.peer
	alone, err := t.appendAlone(ctx, victim, followers)
	if err != nil {
		return t.ended(ctx, "", err)
	}
	evidence = fmt.Sprintf("%s; it alone has entry %d of term %d", leader, alone.Index, alone.Term)
	for _, p := range followers {
		err = errors.Join(err, p.Start())
	}
	if err == nil {
		var sent string
		sent, err = t.sendSnapshot(ctx, victim)
		evidence += "; " + sent
	}
	if err == nil {
		err = WaitServing(ctx, 1, victim) // raft removes the entries before it takes others
	}
	if err == nil {
		_, err = killAtOnce([]*supervisor.Peer{victim})
	}
	if err == nil {
		var left raft.Log
		if left, err = readLog(victim, alone.Index); err == nil && left.Term == alone.Term {
			err = fmt.Errorf("%w: %s still has entry %d of term %d, which was never committed, behind an installed snapshot", ErrViolation, victim.Name(), alone.Index, alone.Term)
		}
	}
	return t.ended(ctx, evidence, err)
}

// appendAlone lets the leader append entries that reach nobody, kills all peers, and returns the leader's last entry.
//
// Killing the followers is not enough. Each peer has one batch in flight, so if a follower has stored the leader's but
// dies before it acknowledges it, the leader appends nothing more. The followers' next batches therefore wait in front
// of the leader until nothing reaches the followers.
func (t *Target) appendAlone(
	ctx context.Context, leader *supervisor.Peer, followers []*supervisor.Peer,
) (last raft.Log, err error) {
	release := t.Proxies[leader.Name()].Peer.Block(Requests)
	defer release()
	if err := hold(ctx, 300*time.Millisecond); err != nil {
		return last, err
	}
	for _, p := range followers {
		defer t.Proxies[p.Name()].Peer.Block(Requests)()
	}
	release()
	if err := hold(ctx, t.between(300*time.Millisecond, 500*time.Millisecond)); err != nil { // The lease is longer.
		return last, err
	}
	if _, err := killAtOnce(t.Cluster.Peers); err != nil {
		return last, err
	}
	if last, err = readLog(leader, 0); err != nil {
		return last, err
	}
	for _, p := range followers {
		other, err := readLog(p, 0)
		if err != nil {
			return last, err
		}
		if other.Index >= last.Index {
			return last, fmt.Errorf("%w: the log of %s ends at %d, that of %s at %d: is there a workload?", ErrNoEvidence, leader.Name(), last.Index, p.Name(), other.Index)
		}
	}
	return last, nil
}

// readLog returns the entry at an index, or at the end of the log if that is 0, of a peer that
// does not run; the zero entry if there is none.
func readLog(p *supervisor.Peer, index uint64) (entry raft.Log, err error) {
	db, err := raftboltdb.New(raftboltdb.Options{
		Path: filepath.Join(p.DataPath(), "raft", "raft.db"), BoltOptions: &bbolt.Options{ReadOnly: true},
	})
	if err != nil {
		return entry, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	if index == 0 {
		if index, err = db.LastIndex(); err != nil {
			return entry, err
		}
	}
	if err = db.GetLog(index, &entry); errors.Is(err, raft.ErrLogNotFound) {
		err = nil
	}
	return entry, err
}

// sendSnapshot starts a peer that is down once the entries that it needs are gone at the
// leader, and waits until it has installed a snapshot.
func (t *Target) sendSnapshot(ctx context.Context, victim *supervisor.Peer) (evidence string, err error) {
	waiting, cancel := context.WithTimeout(ctx, lagTimeout)
	defer cancel()
	l, err := t.waitLead(waiting, t.Cluster.Running())
	if err != nil {
		return "", err
	}
	// The peer's log may end beyond what the leader has applied by now, by what
	// was under way.
	const underWay = 100
	s, err := statusOf(waiting, l.peer)
	if err != nil {
		return "", err
	}
	gone := s.Index + underWay + t.TrailingLogs
	var newest uint64
	err = supervisor.Poll(waiting, func(ctx context.Context) error {
		l, err := t.Cluster.Leader(ctx)
		if err != nil {
			return err
		}
		if newest = lab.NewestSnapshot(l); newest <= gone {
			return fmt.Errorf("%w: the newest snapshot of %s is at %d, want above %d: is there a workload?", ErrNoEvidence, l.Name(), newest, gone)
		}
		return nil
	})
	evidence = fmt.Sprintf("down since before index %d; then a snapshot at %d", s.Index, newest)
	if err != nil {
		return evidence, err
	}
	from := logSize(victim)
	if err := victim.Start(); err != nil {
		return evidence, err
	}
	line, err := waitLine(ctx, victim, from, installed, s.Index)
	return fmt.Sprintf("%s; %s logged: %s", evidence, victim.Name(), line), err
}

func logSize(p *supervisor.Peer) int64 {
	info, err := os.Stat(p.LogPath())
	if err != nil {
		return 0
	}
	return info.Size()
}

// waitLine waits until a peer logs, behind a place in its log, a line with this
// text and an index above one that it had before.
func waitLine(ctx context.Context, p *supervisor.Peer, from int64, text string, above uint64) (found string, err error) {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	err = supervisor.Poll(ctx, func(context.Context) error {
		log, err := os.ReadFile(p.LogPath())
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(log[min(from, int64(len(log))):])) {
			_, after, ok := strings.Cut(line, text)
			_, number, _ := strings.Cut(after, " index=")
			var index uint64
			if _, err := fmt.Sscan(number, &index); ok && err == nil && index > above {
				found = strings.TrimSpace(text + after)
				return nil
			}
		}
		return fmt.Errorf("%w: %s has not logged %q with an index above %d", ErrNoEvidence, p.Name(), text, above)
	})
	return found, err
}
