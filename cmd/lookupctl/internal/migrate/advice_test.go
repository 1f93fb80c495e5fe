package migrate

import (
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

func TestAdviceIsOmittedOnlyIfAllPeersAreKnownToHaveTheSetting(t *testing.T) {
	t.Parallel()
	set := api.PeerStatus{Name: "a", OnNoQuorum: api.NoQuorumStale, RepairChannels: new(true), WaitForCommit: "never"}
	unset := api.PeerStatus{Name: "b", OnNoQuorum: "error", RepairChannels: new(false), WaitForCommit: "auto"}
	checkPrints(t, "advice", Advice([]api.PeerStatus{set, set}), "")
	for suffix, peers := range map[string][]api.PeerStatus{
		"": nil, "Not set on: b\n": {set, unset}, "Unknown for: c\n": {set, {Name: "c"}},
	} {
		want := strings.Join([]string{noQuorumAdvice, repairAdvice, waitAdvice}, suffix) + suffix
		checkPrints(t, "advice", Advice(peers), want)
	}
}
