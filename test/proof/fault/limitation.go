package fault

import (
	"slices"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// dialGraph says which voters of a cluster can dial each other. It ignores blocked dials of other peers.
type dialGraph struct {
	peers   []*supervisor.Peer
	blocked []arrow
}

func (g dialGraph) quorum() int { return len(g.peers)/2 + 1 }

func (g dialGraph) canDial(from, to *supervisor.Peer) bool {
	return !slices.Contains(g.blocked, arrow{from, to})
}

func (g dialGraph) canDialEachOther(a, b *supervisor.Peer) bool {
	return g.canDial(a, b) && g.canDial(b, a)
}

// filter returns the peers for which keep is true, in the cluster's order.
func (g dialGraph) filter(keep func(*supervisor.Peer) bool) []*supervisor.Peer {
	return slices.DeleteFunc(slices.Clone(g.peers), func(p *supervisor.Peer) bool { return !keep(p) })
}

// isMinorityLeader reports whether a cluster is in the state that ADR 19 accepts as a limitation. Although a majority
// is fully connected, the leader stays and only a minority can use it. The voters of that minority support no election,
// and the others cannot win one. serving has the peers that serve, in the cluster's order, and must be that minority.
func (g dialGraph) isMinorityLeader(leader *supervisor.Peer, serving []*supervisor.Peer) bool {
	// The leader belongs to both sets. A peer needs its entries and must be able to send it requests.
	replicas := g.filter(func(p *supervisor.Peer) bool { return g.canDial(leader, p) })
	users := g.filter(func(p *supervisor.Peer) bool { return g.canDialEachOther(leader, p) })

	keepsLease := len(replicas) >= g.quorum()
	servesMinority := len(users) < g.quorum() && slices.Equal(serving, users)
	if !keepsLease || !servesMinority {
		return false
	}
	// Only a replica can be the candidate. The logs of the other voters fall behind, so no replica votes for them,
	// and they are no majority by themselves.
	candidates, supporters := without(replicas, users...), without(g.peers, users...)
	canWin := func(candidate *supervisor.Peer) bool {
		votes := g.filter(func(p *supervisor.Peer) bool {
			return slices.Contains(supporters, p) && g.canDialEachOther(candidate, p)
		})
		return len(votes) >= g.quorum()
	}
	return hasConnectedMajority(g.peers, g.blocked) && !slices.ContainsFunc(candidates, canWin)
}
