package health

import (
	"fmt"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// checkForeignClusters reports peers of other clusters. Any host can contact the gossip port, so a foreign peer is
// critical only if it belongs here.
func checkForeignClusters(f Facts, report reportFunc) {
	found := map[registry.NodeID]bool{}
	for _, level := range []api.Level{api.LevelCrit, api.LevelWarn} {
		for _, p := range f.Status.Peers {
			for _, other := range p.Foreign {
				if found[other.ID] || level == api.LevelCrit && !other.BelongsWith(f.Status.Peers) {
					continue
				}
				found[other.ID] = true
				report(api.Finding{
					Level: level, Subject: other.ID.Name(),
					What: fmt.Sprintf("%s at %s belongs to another cluster, %.64q",
						other.ID.Name(), other.Address, other.ClusterID),
					Impact: "the two clusters return different results",
					// The status is not Healthy until the last restart, so oneAtATime could not be followed.
					Next: "if you want both clusters, correct -join on both sides and restart their peers " +
						"one at a time, each once 'lookupctl status' shows no other problem. " +
						"Otherwise keep the one that you have recovered or restored, or else the largest, " +
						"and merge the other into it: see docs/runbooks/SeparateClusters.md",
				})
			}
		}
	}
}

func checkState(f Facts, report reportFunc) {
	for _, finding := range historyFindings(&f.Status) {
		report(finding)
	}
	if at := f.Status.StatesDifferAt; at > 0 {
		report(api.Finding{
			Level: api.LevelCrit, What: fmt.Sprintf("peers have different states at entry %d", at),
			Impact: "lookups return different results on different peers",
			Next: "compare state_hash at one index in /v1/status of each peer. Once all other peers are ok, " +
				"stop the odd one, run 'lookupctl reset' on its data directory and start it with -join",
		})
	}
}
