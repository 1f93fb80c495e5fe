package fault

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// MinorityTrials is like PauseTrials, but stops a follower together with the leader, and sends the lookups to that
// follower. The two resume in their old term and reach only each other, so the follower's request for a read index is
// all the confirmation that the leader can get. The cluster needs five peers and proxies.
func MinorityTrials(ctx context.Context, t *Target, n int) (r Trials, err error) {
	for r.Trials < n && r.Stale == 0 {
		if err := t.minorityTrial(ctx, &r); err != nil {
			return r, fmt.Errorf("trial %d: %w", r.Trials+1, err)
		}
	}
	return r, nil
}

func (t *Target) minorityTrial(ctx context.Context, r *Trials) error {
	leader, followers, err := t.roles(ctx)
	if err != nil {
		return err
	}
	follower, majority := followers[0], followers[1:]
	asked, err := openAsker(ctx, follower)
	if err != nil {
		_, err = t.whole(ctx) // The leader may have changed. The trial does not count.
		return err
	}
	defer asked.Close()
	split := &splitBrain{t: t, minority: []*supervisor.Peer{leader.peer, follower}, majority: majority}
	defer split.heal()
	var least uint64
	_, err = t.stopped(ctx, split.minority, func() error {
		split.holdRequests(split.minority)
		if least, err = readIndex(ctx, majority[0]); err != nil {
			return err
		}
		split.separate()
		return asked.send()
	})
	if err == nil {
		err = hold(ctx, 300*time.Millisecond) // The follower asks the old leader for an index.
	}
	split.heal()
	if err == nil {
		r.Trials++
		err = r.count(asked, least)
	}
	_, wholeErr := t.whole(ctx)
	return errors.Join(err, wholeErr)
}

// splitBrain keeps a new term from a minority of the peers.
type splitBrain struct {
	t                  *Target
	minority, majority []*supervisor.Peer
	detached           []func()
}

func (s *splitBrain) holdRequests(to []*supervisor.Peer) {
	for _, p := range to {
		s.t.Proxies[p.Name()].Peer.Hold(Requests)
	}
}

// separate lets the minority talk to each other, but not to the majority. The majority's connections to the minority
// stay held, because each has a request waiting.
func (s *splitBrain) separate() {
	for _, p := range s.minority {
		s.detached = append(s.detached, s.t.Proxies[p.Name()].Peer.Detach(Requests))
	}
	s.holdRequests(s.majority)
}

// heal restores all traffic. It is idempotent.
func (s *splitBrain) heal() {
	for _, release := range s.detached {
		release()
	}
	for _, proxies := range s.t.Proxies {
		proxies.Peer.Release(Requests)
	}
}
