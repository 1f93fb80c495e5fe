package fault

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// IsolateWithNonVoters is the name of the only kind that needs non-voters.
const IsolateWithNonVoters = "isolate leader with the non-voters"

func nonVoterKinds() []Kind {
	return []Kind{{Name: IsolateWithNonVoters, Exclusive: true, Needs: needsNonVoters, Run: isolateWithNonVoters}}
}

func needsNonVoters(t *Target) string {
	if len(t.nonVoters) == 0 {
		return "non-voters"
	}
	return needsNetwork(3)(t)
}

// isolateWithNonVoters separates the smallest majority of the voters from the leader and all other peers. With two
// non-voters, the leader's side has most of the peers. It must not serve, and the other side must.
func isolateWithNonVoters(ctx context.Context, t *Target) (string, error) {
	leader, followers, err := t.roles(ctx)
	if err != nil {
		return "", err
	}
	majority := without(followers, t.nonVoters...)[:t.quorum()]
	// The leader is cut off last, so that nobody on its side learns of the election.
	isolated := append(without(followers, majority...), leader.peer)
	rules, blocked, err := t.block(apart(isolated, majority))
	evidence := fmt.Sprintf("%s; %s", leader, blocked)
	if err == nil {
		var elected string
		elected, err = readAfterElection(ctx, leader.peer, isolated, majority)
		evidence += "; " + elected
	}
	if err == nil {
		var met string
		met, err = t.inForce(ctx, rules, len(rules))
		evidence += "; " + met
	}
	if err == nil {
		err = t.wantMajorityServing(ctx)
	}
	return t.ended(ctx, evidence, errors.Join(err, remove(rules)))
}

// readAfterElection reads at each isolated peer as soon as the majority has a new leader and is ahead of the old one.
// The election takes about half of the old leader's lease, and only in the other half can it confirm a read by mistake.
// The clients of the load may miss that time, because they still wait for responses from the majority.
func readAfterElection(
	ctx context.Context, oldLeader *supervisor.Peer, isolated, majority []*supervisor.Peer,
) (string, error) {
	limited, cancel := context.WithTimeout(ctx, majorityTimeout)
	defer cancel()
	var ahead, behind readHeaders
	// Stale reads respond at once, whereas the status waits for unreachable peers.
	err := supervisor.Poll(limited, func(ctx context.Context) (err error) {
		ahead, err = readTopics(ctx, majority[0], "stale")
		if err != nil {
			return err
		}
		behind, err = readTopics(ctx, oldLeader, "stale")
		if err != nil {
			return err
		}
		elected := slices.ContainsFunc(majority, func(p *supervisor.Peer) bool { return p.Name() == ahead.leader })
		if !elected || ahead.index <= behind.index {
			return fmt.Errorf("%w: %s has the leader %q and index %d",
				errMajorityNotServing, majority[0].Name(), ahead.leader, ahead.index)
		}
		return nil
	})
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	if err != nil {
		return "", err
	}
	errs := make([]error, len(isolated))
	var reads sync.WaitGroup
	for i, p := range isolated {
		reads.Go(func() {
			if got, err := readTopics(limited, p, "linearizable"); err == nil && got.index < ahead.index {
				errs[i] = fmt.Errorf("%w: the isolated peer %s served a read at index %d after %s had applied %d",
					ErrViolation, p.Name(), got.index, majority[0].Name(), ahead.index)
			}
		})
	}
	reads.Wait()
	return fmt.Sprintf("%s led at index %d while %s had index %d and the leader %q",
		ahead.leader, ahead.index, oldLeader.Name(), behind.index, behind.leader), errors.Join(errs...)
}

// readHeaders is what the headers of a response say about the peer's state.
type readHeaders struct {
	index  uint64
	leader string
}

// readTopics requests /topics with an explicit consistency, which rules out a fallback response.
func readTopics(ctx context.Context, p *supervisor.Peer, consistency string) (readHeaders, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL("/topics?consistency="+consistency), nil)
	if err != nil {
		return readHeaders{}, err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return readHeaders{}, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return readHeaders{}, fmt.Errorf("GET %s: status %d", request.URL, response.StatusCode)
	}
	index, err := strconv.ParseUint(response.Header.Get("X-Lookupd-Index"), 10, 64)
	return readHeaders{index: index, leader: response.Header.Get("X-Lookupd-Leader")}, err
}
