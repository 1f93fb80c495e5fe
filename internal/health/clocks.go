package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
)

// maxClockSkew is the shortest age that a peer computes from a time that another peer has recorded.
const maxClockSkew = minGapAge

// DescribeClockSkew names the two peers whose clocks differ most, or returns "" if the difference is harmless.
func DescribeClockSkew(peers []api.PeerStatus) string {
	known := slices.DeleteFunc(slices.Clone(peers), func(p api.PeerStatus) bool { return p.ClockOffsetMS == nil })
	if len(known) == 0 {
		return ""
	}
	byClock := func(a, b api.PeerStatus) int { return cmp.Compare(*a.ClockOffsetMS, *b.ClockOffsetMS) }
	behind, ahead := slices.MinFunc(known, byClock), slices.MaxFunc(known, byClock)
	skew := fromMillis(*ahead.ClockOffsetMS - *behind.ClockOffsetMS)
	if skew < maxClockSkew {
		return ""
	}
	return fmt.Sprintf("the clock of %s is %v ahead of that of %s", ahead.Name, skew.Round(time.Second), behind.Name)
}

func checkClocks(f Facts, report reportFunc) {
	if skew := DescribeClockSkew(f.Status.Peers); skew != "" {
		report(api.Finding{
			What:   skew,
			Impact: "lookups work, but times and ages can be wrong, and 'prune --older-than' relies on them",
			Next:   "synchronize the clocks of the peers' hosts",
		})
	}
}
