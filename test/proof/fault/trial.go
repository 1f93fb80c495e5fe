package fault

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// Trials counts what came of leaders that were stopped with lookups in their
// sockets.
type Trials struct {
	Trials   int // in which another peer led before the stopped one went on
	Current  int // lookups that it answered with a state as new as the new leader's
	Refused  int // lookups that it answered with an error, or not at all
	Stale    int // lookups that it answered with an older state
	Examples []error
}

func (r Trials) String() string {
	return fmt.Sprintf("%d trials: of the lookups in a stopped leader's socket %d got a current state, %d an error, %d a stale state",
		r.Trials, r.Current, r.Refused, r.Stale)
}

// PauseTrials stops the leader n times, each time until another peer leads and
// has answered a lookup; only then lookups are sent into the stopped one's
// socket, which goes on a little later. Their answers are counted; a stale one ends
// the trials without an error, so that they can also be made with a bug planted. The
// cluster must be whole, and nothing else may break it meanwhile.
func PauseTrials(ctx context.Context, t *Target, n int) (r Trials, err error) {
	for r.Trials < n && r.Stale == 0 {
		if err := t.pauseTrial(ctx, &r); err != nil {
			return r, fmt.Errorf("trial %d: %w", r.Trials+1, err)
		}
	}
	return r, nil
}

// pauseTrial makes one trial.
func (t *Target) pauseTrial(ctx context.Context, r *Trials) error {
	const lookups = 16
	leader, asked, err := t.openAskers(ctx, lookups)
	if err != nil {
		return err
	}
	defer closeAll(asked)
	var least uint64
	delay := t.delayOldResponses(leader.peer)
	defer delay.release()
	_, err = t.stopped(ctx, []*supervisor.Peer{leader.peer}, func() error {
		delay.leaderStopped()
		if least, err = readIndex(ctx, without(t.Cluster.Peers, leader.peer)[0]); err != nil {
			return err
		}
		for _, a := range asked {
			if err := a.send(); err != nil {
				return err
			}
		}
		delay.hideNewTerm()
		return nil
	})
	if err == nil {
		err = hold(ctx, t.between(0, 100*time.Millisecond)) // The old leader starts to confirm its leadership.
		delay.deliver()
		err = errors.Join(err, hold(ctx, 100*time.Millisecond))
	}
	delay.release()
	if err != nil {
		_, err := t.ended(ctx, "", err)
		return err
	}
	r.Trials++
	for _, a := range asked {
		if err := r.count(a, least); err != nil {
			return err
		}
	}
	_, err = t.whole(ctx)
	return err
}

// count reads the response to a lookup that must show at least the index least.
func (r *Trials) count(a *asker, least uint64) error {
	switch current, _, err := a.check(least); {
	case errors.Is(err, ErrViolation):
		r.Stale++
		r.Examples = append(r.Examples, err)
	case err != nil:
		return err
	case current:
		r.Current++
	default:
		r.Refused++
	}
	return nil
}

// readIndex returns the index of the first linearizable read that succeeds at a peer. Unlike waitIndex it does not
// request the status, which waits for the stopped leader.
func readIndex(ctx context.Context, p *supervisor.Peer) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	err = supervisor.Poll(ctx, func(ctx context.Context) error {
		a, err := openAsker(ctx, p)
		if err != nil {
			return err
		}
		index = a.index
		return a.Close()
	})
	return index, err
}

// oldResponses delays what the followers told a leader before it was stopped until the leader has resumed and received
// new lookups. These responses must not count as a confirmation of its leadership. Without proxies it does nothing.
type oldResponses struct {
	leader, followers []*Proxy
	pending           []func()
}

// delayOldResponses holds the followers' responses for long enough that each has one in flight.
func (t *Target) delayOldResponses(leader *supervisor.Peer) *oldResponses {
	o := &oldResponses{}
	for name, proxies := range t.Proxies {
		if name == leader.Name() {
			o.leader = proxies.forPeers()
			continue
		}
		proxies.Peer.Hold(Replies)
		o.followers = append(o.followers, proxies.Peer)
	}
	time.Sleep(150 * time.Millisecond)
	return o
}

// leaderStopped lets the followers talk to each other again, and keeps their election from the leader.
func (o *oldResponses) leaderStopped() {
	for _, p := range o.leader {
		p.Hold(Requests)
	}
	for _, p := range o.followers {
		o.pending = append(o.pending, p.Detach(Replies))
	}
}

// hideNewTerm holds the old leader's next requests, whose responses would make it step down.
func (o *oldResponses) hideNewTerm() {
	for _, p := range o.followers {
		p.Hold(Requests)
	}
}

func (o *oldResponses) deliver() {
	for _, release := range o.pending {
		release()
	}
}

// release restores all traffic. It is idempotent.
func (o *oldResponses) release() {
	o.deliver()
	for _, p := range append(o.leader, o.followers...) {
		p.Release(Requests)
		p.Release(Replies)
	}
}
