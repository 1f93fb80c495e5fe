package fault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	v1 "github.com/lookupd/lookupd/internal/v1"
	"github.com/lookupd/lookupd/test/proof/nsqdinfo"
)

const (
	// withdrawalTimeout is far above the few seconds that a withdrawal takes, and far below the session timeout.
	withdrawalTimeout = 30 * time.Second
	// orphanWatchTime covers several of the leader's checks for orphans.
	orphanWatchTime = 3 * time.Second
)

// peerLoss is a way in which a peer loses its connections to nsqds.
type peerLoss struct {
	name          string
	wipe, restart bool
}

// OrphanTrials has nsqds withdraw names while one of their peers is dead, restarted or replaced. Lookups must drop
// what was withdrawn and keep everything else, including an nsqd that was connected to that peer alone. It returns the
// number of trials by kind, and stops at the first ErrViolation.
func OrphanTrials(ctx context.Context, t *Target, n int) (map[string]int, error) {
	losses := []peerLoss{{"dead", false, false}, {"restarted", false, true}, {"replaced", true, true}}
	counts := map[string]int{}
	port, err := nsqdinfo.Listen(supervisor.Loopback) // It has no /info, so each REGISTER waits for its commit.
	if err != nil {
		return counts, err
	}
	defer port.Close()
	for i := range n {
		trial := &orphanTrial{Target: t, suffix: fmt.Sprint("-", i), httpPort: port.Port}
		loss := losses[i%len(losses)]
		err := trial.run(ctx, loss)
		for _, conn := range trial.conns {
			_ = conn.Close() // Some are closed already.
		}
		if err != nil {
			return counts, fmt.Errorf("trial %d, a %s peer: %w", i+1, loss.name, err)
		}
		counts[loss.name]++
	}
	return counts, nil
}

type orphanTrial struct {
	*Target
	suffix   string // It makes the nsqds of this trial unique.
	httpPort int
	conns    []*v1.Conn
}

func (t *orphanTrial) run(ctx context.Context, loss peerLoss) error {
	leader, victim, id, err := t.chooseMember(ctx)
	if err != nil {
		return err
	}
	if len(t.OldPeers) > 0 { // A leader of this release must close the previous release's orphans.
		victim = t.Cluster.Peer(t.OldPeers[0])
		if id, err = t.memberID(ctx, leader.peer, victim); err != nil {
			return err
		}
	}
	survivors := without(t.Cluster.Peers, victim)
	all := append([]*supervisor.Peer{victim}, survivors...)
	_, errSolo := t.connect(ctx, "solo", all[:1], "kept")
	deleting, errDeleting := t.connect(ctx, "deleting", all, "deleted", "kept")
	stopping, errStopping := t.connect(ctx, "stopping", all, "kept")
	if err := errors.Join(errSolo, errDeleting, errStopping); err != nil {
		return err
	}

	if _, err := killAtOnce(all[:1]); err != nil {
		return err
	}
	if len(t.OldPeers) > 0 {
		_, err = t.waitLead(ctx, survivors)
	}
	if loss.wipe {
		err = errors.Join(err, removeContents(victim.DataPath()))
	}
	if loss.restart {
		err = errors.Join(err, victim.Start())
	}
	if t.Rand.IntN(2) == 0 { // Otherwise the nsqds withdraw before the leader has noticed the loss.
		err = errors.Join(err, hold(ctx, t.between(0, orphanWatchTime)))
	}
	for i := range survivors {
		_, callErr := deleting[1+i].Call("UNREGISTER deleted\n") // After E_UNAVAILABLE, the peer retries.
		err = errors.Join(err, callErr, stopping[1+i].Close())
	}
	if err == nil {
		err = t.watch(ctx, survivors[0])
	}
	if err == nil && loss.wipe {
		_, err = t.waitReplaced(ctx, victim, id)
	}
	_, err = t.ended(ctx, "", err)
	return err
}

// connect registers an nsqd with each of the peers, and returns the connections in the same order.
func (t *orphanTrial) connect(
	ctx context.Context, name string, peers []*supervisor.Peer, topics ...string,
) (conns []*v1.Conn, err error) {
	for _, p := range peers {
		nsqd := returning{host: name + t.suffix, httpPort: t.httpPort, peer: p}
		conn, err := nsqd.declare(ctx, t.Target, nsqd.host, topics)
		if err != nil {
			return nil, err
		}
		conns, t.conns = append(conns, conn), append(t.conns, conn)
		if err := nsqd.wantFound(ctx, topics, returnsWithin); err != nil {
			return nil, err
		}
	}
	return conns, nil
}

// watch reads /nodes until the withdrawn names have been gone for orphanWatchTime.
func (t *orphanTrial) watch(ctx context.Context, p *supervisor.Peer) error {
	start := time.Now()
	for pending := start; time.Since(pending) < orphanWatchTime; {
		var nodes struct {
			Producers []struct {
				Hostname string
				Topics   []string
			}
		}
		err := p.GetJSON(ctx, "/nodes", &nodes)
		topics := map[string][]string{}
		for _, n := range nodes.Producers {
			topics[n.Hostname] = n.Topics
		}
		has := func(nsqd, topic string) bool { return slices.Contains(topics[nsqd+t.suffix], topic) }
		switch {
		case err != nil:
		case !has("solo", "kept") || !has("deleting", "kept"):
			return fmt.Errorf("%w: a live nsqd has vanished: %v", ErrViolation, topics)
		case has("deleting", "deleted") || has("stopping", "kept"):
			err = fmt.Errorf("withdrawn names are still listed: %v", topics)
		}
		if err != nil {
			if pending = time.Now(); pending.Sub(start) > withdrawalTimeout {
				return fmt.Errorf("%w: after %v: %w", ErrViolation, withdrawalTimeout, err)
			}
		}
		if err := hold(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
