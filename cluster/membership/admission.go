package membership

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// Peers dial the last known addresses of their members, and those may belong to a new peer of another cluster by now.
// Being contacted therefore proves nothing. A new peer admits the members of a cluster to its gossip pool only if
//
//   - an address in its own -join has responded with them,
//   - a new peer that was already in the pool has created that cluster, or
//   - its -join names no other peer, so that it can only wait to be contacted.
//
// In addition, -cluster-name separates new peers from those with another name, in case -join itself resolves to a
// reused address. Once a peer is a member, only the cluster ID counts.

var (
	errOtherName = errors.New("it has another -cluster-name")
	errNotInJoin = errors.New("-join does not lead to cluster")
)

// HashClusterName returns the value of Member.NameHash. The name itself might not fit into memberlist's metadata.
func HashClusterName(name string) string {
	if name == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:6])
}

// admit returns what a node announces, or the reason to keep it out of the pool.
func (g *Gossip) admit(node *memberlist.Node) (Member, error) {
	m, err := g.parse(node)
	if err != nil {
		return m, err
	}
	self := g.cfg.Self()
	g.mu.Lock()
	defer g.mu.Unlock()
	before, known := g.members[node.Name]
	wasNew := known && before.ClusterID == ""
	switch {
	case self.ClusterID != "" && m.ClusterID != "":
		if m.ClusterID != self.ClusterID {
			g.noteForeignLocked(m)
			err = fmt.Errorf(otherCluster+" %.64s, this peer to %s", m.ClusterID, self.ClusterID)
		}
	case self.NameHash != "" && m.NameHash != "" && self.NameHash != m.NameHash:
		err = errOtherName
	case m.ClusterID == "", g.joinable[m.ClusterID]:
	case wasNew && m.Founder, len(g.cfg.Join) == 0, g.alone:
		g.allowLocked(m.ClusterID)
	default:
		g.ignored = sighting{m, time.Now()}
		err = fmt.Errorf("%w %q", errNotInJoin, m.ClusterID)
	}
	if err != nil && wasNew {
		// It has joined another cluster. memberlist would report it as new for as long as it runs.
		delete(g.members, node.Name)
	}
	return m, err
}

// allowLocked lets this peer join a cluster.
func (g *Gossip) allowLocked(cluster string) {
	if len(g.joinable) < maxMembers {
		g.joinable[cluster] = true
	}
}

// join exchanges member lists with a seed. memberlist does not tell NotifyMerge who opened a connection, but it returns
// the text of NotifyMerge's error from Join. That identifies the cluster at an address in -join, which is then admitted
// in a second exchange. memberlist does not promise this, so docs/dev/consensus.md lists it.
func (g *Gossip) join(list *memberlist.Memberlist, s seed) error {
	_, err := list.Join([]string{s.address})
	if err == nil || s.entry == "" {
		return err
	}
	_, rest, _ := strings.Cut(err.Error(), errNotInJoin.Error()+" ")
	cluster, notFound := strconv.Unquote(strings.TrimSpace(rest))
	if notFound != nil {
		return err
	}
	g.mu.Lock()
	g.allowLocked(cluster)
	g.mu.Unlock()
	_, err = list.Join([]string{s.address})
	return err
}

// ignoredLocked describes the cluster that has recently contacted this new peer in vain, if there is one.
func (g *Gossip) ignoredLocked() []string {
	if time.Since(g.ignored.at) > foreignFor || g.joinable[g.ignored.ClusterID] {
		return nil
	}
	return []string{fmt.Sprintf("ignoring the cluster of %s: to join it, add %s to -join",
		g.ignored.ID.Name(), g.ignored.gossip)}
}

// NotifyAlive implements memberlist.AliveDelegate. It rejects all messages about a node that is not admitted.
func (g *Gossip) NotifyAlive(node *memberlist.Node) error {
	_, err := g.admit(node)
	if errors.Is(err, errNotInJoin) { // Plan reports it if it lasts.
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err == nil && len(g.members) >= maxMembers && g.members[node.Name].ID == "" {
		err = fmt.Errorf("more than %d members", maxMembers)
	}
	if err != nil && !g.refused[node.Name] && len(g.refused) < maxMembers {
		g.refused[node.Name] = true
		g.log.Warn("ignoring a peer on the gossip port: it cannot belong to this cluster",
			"member", fmt.Sprintf("%.128q", node.Name), "address", node.Address(), "err", err)
	}
	return err
}

// NotifyMerge implements memberlist.MergeDelegate. It rejects a pool that contains another cluster. Names may differ
// within a cluster that is being renamed, so they count against a pool only if none of them fits.
func (g *Gossip) NotifyMerge(nodes []*memberlist.Node) error {
	otherNames := 0
	for _, node := range nodes {
		_, err := g.admit(node)
		if errors.Is(err, errOtherName) {
			if otherNames++; otherNames < len(nodes) {
				continue
			}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", node.Address(), err)
		}
	}
	return nil
}
