package recovery

import (
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/cluster/offline"
)

// DescribeFork describes both histories if best, which would win an election, lacks an entry that another peer has
// committed. Otherwise it returns "".
func DescribeFork(best offline.Peer, all []offline.Peer) string {
	i := slices.IndexFunc(all, best.Lacks)
	if i < 0 {
		return ""
	}
	described := fmt.Sprintf("The directories have different histories: %s, but %s. Peers have returned to older data.",
		describeBranch(all[i]), describeBranch(best))
	if first := best.Lineage.FirstDifference(all[i].Lineage); first > 0 {
		described += fmt.Sprintf(" The logs differ from entry %d on.", first)
	}
	return described
}

// describeBranch says how far a history has got, and when its last leader was elected.
func describeBranch(r offline.Peer) string {
	described := fmt.Sprintf("%s has committed up to entry %d", r.Path, r.Lineage.Committed)
	if id := r.Lineage.At(r.Lineage.Last).ID; id > 0 {
		described += " (last election at " + time.Unix(0, int64(id)).Format(time.DateTime) + ")"
	}
	return described
}

// Reverted returns the peers that lack a committed entry of best, if they are a majority of its voters. That proves
// that some have returned to older data, because a majority had that entry.
//
// canCatchUp says that they would elect best if it ran at their start.
func Reverted(best offline.Peer, all []offline.Peer) (reverted []offline.Peer, canCatchUp bool) {
	canCatchUp = best.KeepsLineage && best.LostEntries == 0 && !isCopy(best.Path)
	for _, r := range all {
		if r.Lacks(best) && r.ID != best.ID && r.LostEntries == 0 && !isCopy(r.Path) {
			reverted = append(reverted, r)
			canCatchUp = canCatchUp && r.KeepsLineage && slices.Equal(r.Voters, best.Voters) &&
				r.Lineage.WaitsFor(best.Lineage, r.LastIndex)
		}
	}
	if _, isMajority, _ := Survivors(best.Voters, reverted); !isMajority {
		return nil, false
	}
	return reverted, canCatchUp
}

// Clones returns two data directories of one peer, or nil. The copies that lookupctl has made do not count.
func Clones(all []offline.Peer) []offline.Peer {
	startable := slices.DeleteFunc(slices.Clone(all), func(r offline.Peer) bool { return isCopy(r.Path) })
	for i, r := range startable {
		for _, other := range startable[:i] {
			if other.ID == r.ID && other.Path != r.Path {
				return []offline.Peer{other, r}
			}
		}
	}
	return nil
}
