package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

func checkPeerUp(f Facts, p api.PeerStatus, report reportFunc) {
	if p.Health == api.HealthStuck && HasJustStarted(p) {
		report(api.Finding{What: p.Name + " has just started, and does not serve yet", Next: waitForStart})
	} else if p.Health == api.HealthStuck {
		finding := api.Finding{
			SinceMS: &p.StuckMS, What: p.Name + " is stuck: " + p.Error, Impact: "its " + lookupsWithoutQuorum(p),
			Next: "look at its log, its disk and its network (firewalls, MTU). A peer that hangs exits by itself",
		}
		if LacksDiskSpace(p) {
			finding.Next = freeDiskSpace + ". If it then stays stuck, " + finding.Next
		}
		if p.Role == api.RoleLeader {
			finding.Level, finding.Impact = api.LevelCrit, "no change is accepted until another peer leads"
		}
		report(finding)
	} else if failsTLS(p) {
		report(api.Finding{
			What:   fmt.Sprintf("the TLS handshake of %s with %s fails: %s", f.Status.SeenBy, p.Name, p.TLSError),
			Impact: "the two cannot work in one cluster", Next: tlsAdvice(&f.Status),
		})
	} else if p.TooOld {
		report(api.Finding{
			What: p.Name + " " + p.Error, Impact: "it cannot work in one cluster with " + f.Status.SeenBy,
			Next: "upgrade it, and keep its data (see docs/upgrade.md)",
		})
	} else if p.Health != api.HealthOK {
		// A peer that has stopped looks the same as one behind a firewall.
		finding := api.Finding{
			What:   p.Name + " is down: " + cmp.Or(p.Error, "it does not answer"),
			Impact: "the cluster tolerates one failure fewer",
			Next:   "start it. If it runs, look at its log, and at the network between it and " + f.Status.SeenBy,
		}
		if !isVoter(p) {
			finding.Impact = "its clients need another peer; it has no vote at present"
		}
		if !hasQuorum(&f.Status) || !majorityResponds(f.Status.Peers) {
			finding.Impact = ""
		} else if ShouldOfferRemoval(&f.Status, p) {
			finding.Next += ". If its host is gone for good"
			finding.Command = text.Command("peer remove", p.Name)
		}
		if p.LastContactMS >= 0 {
			finding.SinceMS = &p.LastContactMS
		}
		report(finding)
	} else if p.Role == api.RoleJoining && f.Status.State != api.StateStarting {
		report(api.Finding{
			What: p.Name + " has not joined the cluster yet: " + cmp.Or(p.Error, "it has just started"),
			Next: "see its log",
		})
	}
}

func checkLag(_ Facts, p api.PeerStatus, report reportFunc) {
	if p.Health != api.HealthDown && p.Lag > maxLag {
		report(api.Finding{
			What: fmt.Sprintf("%s is %d entries behind", p.Name, p.Lag), Impact: "its lookups wait, and it cannot lead",
			Next: "look at its disk (lookupd_log_sync_duration_seconds) and its network",
		})
	}
}

func checkVersions(f Facts, report reportFunc) {
	of := map[string][]string{}
	for _, p := range f.Status.Peers {
		if p.Version != "" {
			of[p.Version] = append(of[p.Version], p.Name)
		}
	}
	var parts []string
	for _, version := range slices.Sorted(maps.Keys(of)) {
		parts = append(parts, version+" on "+strings.Join(of[version], ", "))
	}
	if len(parts) > 1 {
		report(api.Finding{
			What:   "versions differ: " + strings.Join(parts, "; "),
			Impact: "some features of the newer release need it on every peer",
			Next:   "finish the upgrade once all peers are up; 'lookupctl status' then names the next peer",
		})
	}
}
