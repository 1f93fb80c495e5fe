package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// checkLimits reports the registrations that a limit holds back, of which nsqd knows nothing. It then reports each
// limit that is near once, with the highest usage that any peer has measured.
func checkLimits(f Facts, report reportFunc) {
	worst, peers := map[string]api.LimitUse{}, map[string][]string{}
	for _, p := range f.Status.Peers {
		if p.Refused > 0 {
			report(api.Finding{
				Subject: p.Name,
				What: fmt.Sprintf("%s cannot commit %s, because a limit is reached",
					p.Name, text.Plural(p.Refused, "registration")),
				Impact: "lookups lack these topics and channels until there is room",
				Next:   "delete unused names, or raise -max-registrations or GOMEMLIMIT; see docs/configuration.md",
			})
		}
		for _, l := range p.Limits {
			if l.Share() >= limitWarnShare {
				peers[l.Of] = append(peers[l.Of], p.Name)
				if l.Share() > worst[l.Of].Share() || worst[l.Of].Most == 0 {
					worst[l.Of] = l
				}
			}
		}
	}
	for _, of := range slices.Sorted(maps.Keys(peers)) {
		report(api.Finding{
			What: fmt.Sprintf("%d of at most %d %s are in use, as %s sees it",
				worst[of].Used, worst[of].Most, of, strings.Join(peers[of], ", ")),
			Impact: "at the limit, new ones are refused or wait until there is room",
			Next:   "find out who uses them, or raise the limit; see docs/configuration.md",
		})
	}
}
