package fault

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/supervisor"
)

// newDialGraph returns n peers called a, b, c and so on, with blocked dials such as "a>b c>a".
func newDialGraph(n int, blocked string) (g dialGraph) {
	group := supervisor.NewGroup()
	for i := range n {
		g.peers = append(g.peers, group.NewPeer(supervisor.PeerConfig{Name: string(rune('a' + i))}))
	}
	for dial := range strings.FieldsSeq(blocked) {
		g.blocked = append(g.blocked, arrow{g.peers[dial[0]-'a'], g.peers[dial[2]-'a']})
	}
	return g
}

func TestIsMinorityLeader(t *testing.T) {
	const example = "a>b a>c b>a c>e d>e e>a e>c"
	for _, test := range []struct {
		name                     string
		voters                   int
		blocked, leader, serving string
		want                     bool
	}{
		{"the example of ADR 19", 5, example, "a", "ad", true},
		{"the example with other names", 5, "e>b e>c b>e c>a d>a a>e a>c", "e", "de", true},

		{"the leader's follower does not serve", 5, example, "a", "a", false},
		{"the leader does not serve", 5, example, "a", "d", false},
		{"nobody serves", 5, example, "a", "", false},
		{"another minority serves", 5, example, "a", "ae", false},
		{"the leader could serve a majority", 5, example, "d", "ad", false},
		{"e could win with b and c", 5, "a>b a>c b>a d>e e>a", "a", "ad", false},
		{"three replicas have lost the leader", 5, "b>a c>a e>a", "a", "ad", false},
		{"the leader has lost its lease", 5, "a>b a>c a>e", "a", "ad", false},
		{"no majority is connected", 5, example + " b>c", "a", "ad", false},
		{"three voters", 3, "a>b c>a", "a", "a", false},
	} {
		g := newDialGraph(test.voters, test.blocked)
		serving := g.filter(func(p *supervisor.Peer) bool { return strings.Contains(test.serving, p.Name()) })
		if got := g.isMinorityLeader(g.peers[test.leader[0]-'a'], serving); got != test.want {
			t.Errorf("%s: got %t, want %t", test.name, got, test.want)
		}
	}
}

func TestConnectedMajorityIgnoresNonVoters(t *testing.T) {
	for blocked, want := range map[string]bool{"a>b a>c d>b c>e d>e": true, "a>b a>c b>c": false} {
		g := newDialGraph(5, blocked)
		target := &Target{Cluster: &supervisor.Cluster{Peers: g.peers}, nonVoters: g.peers[3:]}
		if got := hasConnectedMajority(target.voters(), g.blocked); got != want {
			t.Errorf("with the blocked dials %s: got %t, want %t", blocked, got, want)
		}
	}
}

func TestThreeVotersHaveNoMinorityLeader(t *testing.T) {
	dials := strings.Fields("a>b a>c b>a b>c c>a c>b")
	for set := range 1 << len(dials) {
		var blocked string
		for i, dial := range dials {
			if set&(1<<i) != 0 {
				blocked += " " + dial
			}
		}
		g := newDialGraph(3, blocked)
		if g.isMinorityLeader(g.peers[0], g.peers[:1]) {
			t.Errorf("the blocked dials%s excuse a leader that serves alone", blocked)
		}
	}
}
