package health

import (
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

func checkOrphans(f Facts, report reportFunc) {
	eachPeer(checkOrphansOfPeer)(f, report)
	eachPeer(checkAwaited)(f, report)
	if n := f.Status.StrandedNSQDs; n > 0 {
		report(api.Finding{
			What:    "only peers that are no longer members had a connection to " + text.Plural(n, "nsqd"),
			Impact:  "such an nsqd disappears from lookups after -inactive-producer-timeout",
			Next:    "add the addresses of the current peers to its configuration. To find it",
			Command: text.Command[string]("nsqd sessions --state=orphan"),
		})
	}
}

func checkOrphansOfPeer(_ Facts, p api.PeerStatus, report reportFunc) {
	if p.Orphans > 0 {
		expiry := fromMillis(p.OrphansEndMS).Round(time.Second)
		next := "start " + p.Name + ", or repair the network to it"
		if p.Health == api.HealthOK { // The peer has already restarted.
			next = "wait for nsqds to reconnect, which takes up to 30 s"
		}
		report(api.Finding{
			What: text.Count(p.Orphans, "session of "+p.Name+" has no connection; it ends in ",
				"sessions of "+p.Name+" have no connection; they end in ") + expiry.String(),
			Impact: "an nsqd that is connected to no peer by then disappears from lookups", Next: next,
		})
	}
}

func checkPending(_ Facts, p api.PeerStatus, report reportFunc) {
	if p.Pending > 0 && p.PendingMS > maxPendingAge.Milliseconds() {
		report(api.Finding{
			SinceMS: &p.PendingMS,
			What: text.Count(p.Pending, "registration that an nsqd declared to "+p.Name+" is not committed",
				"registrations that nsqds declared to "+p.Name+" are not committed"),
			Impact: "only fallback responses list these nsqds for the topics in question",
			Next: "restore the quorum, or fix a full or slow disk, a limit or a lagging peer; " +
				p.Name + " retries by itself",
		})
	}
}
