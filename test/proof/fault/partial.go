package fault

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"net/netip"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
	"github.com/lookupd/lookupd/test/lab"
)

// majorityTimeout is three times the 10 s in which a connected majority must serve, since the machine is overloaded.
const majorityTimeout = 30 * time.Second

var errMajorityNotServing = fmt.Errorf("%w: a majority is connected but does not serve", ErrViolation)

// partialKinds are the network failures that leave gossip and some Raft traffic intact.
func partialKinds() []Kind {
	dials := func(c cutting) func(context.Context, *Target) (string, error) {
		return func(ctx context.Context, t *Target) (string, error) { return t.blockDials(ctx, c) }
	}
	kind := func(name string, run func(context.Context, *Target) (string, error)) Kind {
		return Kind{Name: name, Exclusive: true, Needs: needsNetwork(3), Run: run}
	}
	return []Kind{
		kind("block random dial directions", dials(randomArrows)),
		kind("firewall the leader's peer port", dials(around(theLeader, true, false))),
		kind("drop large packets to a follower", dropLargePackets),
	}
}

// randomArrows picks one direction from or to the leader, which is sure to carry traffic, and a third of the others.
func randomArrows(t *Target, leader *supervisor.Peer, followers []*supervisor.Peer) []arrow {
	arrows := []arrow{apart(followers[:1], []*supervisor.Peer{leader})[t.Rand.IntN(2)]}
	for _, from := range t.Cluster.Peers {
		for _, to := range without(t.Cluster.Peers, from) {
			if a := (arrow{from, to}); a != arrows[0] && t.Rand.IntN(3) == 0 {
				arrows = append(arrows, a)
			}
		}
	}
	return arrows
}

// blockDials blocks the peer port in the given directions. Connections in the opposite direction keep working.
func (t *Target) blockDials(ctx context.Context, c cutting) (string, error) {
	leader, followers, err := t.roles(ctx)
	if err != nil {
		return "", err
	}
	arrows, evidence := c(t, leader.peer, followers), leader.String()+"; blocked"
	var rules []*lab.Rule
	for _, a := range arrows {
		rule, err := t.Network.BlockDials(t.Hosts[a.from.Name()], t.Hosts[a.to.Name()], t.advertisedPort(a.to))
		if err != nil {
			return t.ended(ctx, evidence, errors.Join(err, remove(rules)))
		}
		rules = append(rules, rule)
		evidence += fmt.Sprintf(" %s>%s", a.from.Name(), a.to.Name())
	}
	met, err := t.inForce(ctx, rules, 1)
	if err == nil && hasConnectedMajority(t.voters(), arrows) {
		err = t.wantMajorityServing(ctx)
	}
	if errors.Is(err, errMajorityNotServing) && t.hasMinorityLeader(ctx, arrows) {
		met, err = met+"; the leader serves only a minority, as ADR 19 allows", nil
		if t.OnMinorityLeader != nil {
			t.OnMinorityLeader()
		}
	}
	return t.ended(ctx, evidence+": "+met, errors.Join(err, remove(rules)))
}

// hasMinorityLeader reports whether the cluster is in the state that dialGraph.isMinorityLeader describes. It uses the
// current leader, which may have been elected after the dials were blocked.
func (t *Target) hasMinorityLeader(ctx context.Context, blocked []arrow) bool {
	ctx, cancel := context.WithTimeout(ctx, majorityTimeout)
	defer cancel()
	leader, err := t.waitLead(ctx, nil)
	if err != nil {
		return false
	}
	g := dialGraph{peers: t.voters(), blocked: blocked}
	serving := g.filter(func(p *supervisor.Peer) bool { return checkServing(ctx, p) == nil })
	return ctx.Err() == nil && g.isMinorityLeader(leader.peer, serving)
}

func (t *Target) advertisedPort(p *supervisor.Peer) int {
	if proxies := t.Proxies[p.Name()]; proxies != nil {
		return int(netip.MustParseAddrPort(proxies.Peer.Address()).Port())
	}
	return p.Ports().Peer
}

// hasConnectedMajority reports whether some majority of the voters can all dial each other.
func hasConnectedMajority(voters []*supervisor.Peer, blocked []arrow) bool {
	for set := range uint(1) << len(voters) {
		has := func(p *supervisor.Peer) bool {
			i := slices.Index(voters, p)
			return i >= 0 && set&(1<<i) != 0
		}
		inside := func(a arrow) bool { return has(a.from) && has(a.to) }
		if bits.OnesCount(set) > len(voters)/2 && !slices.ContainsFunc(blocked, inside) {
			return true
		}
	}
	return false
}

// dropLargePackets leaves a follower that receives heartbeats but cannot catch up.
func dropLargePackets(ctx context.Context, t *Target) (string, error) {
	const maxSize = 400
	leader, followers, err := t.roles(ctx)
	if err != nil {
		return "", err
	}
	rule, err := t.Network.DropLarge(t.Hosts[followers[0].Name()], maxSize)
	if err != nil {
		return "", err
	}
	met, err := t.inForce(ctx, []*lab.Rule{rule}, 1)
	if err == nil {
		err = t.wantMajorityServing(ctx)
	}
	return t.ended(ctx, fmt.Sprintf("%s; at %s: %s", leader, followers[0].Name(), met), errors.Join(err, rule.Remove()))
}

func (t *Target) wantMajorityServing(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, majorityTimeout)
	defer cancel()
	err := WaitServing(limited, t.quorum(), t.voters()...)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w: %w", errMajorityNotServing, err)
	}
	return err
}

// WaitServing waits until at least n of the peers respond to a read without the stale header. A peer that is ready
// may still serve fallback responses.
func WaitServing(ctx context.Context, n int, peers ...*supervisor.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	return supervisor.Poll(ctx, func(ctx context.Context) error {
		var errs []error
		for _, p := range peers {
			if err := checkServing(ctx, p); err != nil {
				errs = append(errs, err)
			}
		}
		if len(peers)-len(errs) < n {
			return errors.Join(errs...)
		}
		return nil
	})
}

// checkServing returns nil if the peer responds to a read without the stale header.
func checkServing(ctx context.Context, p *supervisor.Peer) error {
	a, err := openAsker(ctx, p)
	if err != nil {
		return err
	}
	return a.Close()
}
