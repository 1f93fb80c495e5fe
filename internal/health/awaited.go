package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

const (
	// ReconnectTime is how long after its start a peer waits for any nsqd. It covers two PINGs of an nsqd: the first
	// finds the connection closed, and the second opens a new one.
	ReconnectTime = 35 * time.Second
	// AwaitLimit is how long it waits for one that runs but is not refused, and may have been told to leave the peer.
	// It exceeds the --timeout in the manual, so that a firewall in the way stops the manual's rolling restart.
	AwaitLimit = 10 * time.Minute
)

// refusesNSQDs matches the peer that has started last, if it keeps out nsqds of the cluster. That has no time limit,
// because the same setting on the other peers would take them out of lookups. Another peer's refusals say nothing
// about the latest settings, and its restart may be what ends them.
func refusesNSQDs(peers []api.PeerStatus) func(api.PeerStatus) bool {
	return func(p api.PeerStatus) bool {
		startedLater := func(other api.PeerStatus) bool { return other.Version != "" && other.UptimeMS < p.UptimeMS }
		return p.Awaited.Refused > 0 && !slices.ContainsFunc(peers, startedLater)
	}
}

// lacksRunningNSQDs reports whether nsqds that run have had the time to return to a restarted peer, and have not.
func lacksRunningNSQDs(p api.PeerStatus) bool {
	uptime := fromMillis(p.UptimeMS)
	return p.Awaited.Running > 0 && uptime >= ReconnectTime && uptime < AwaitLimit
}

// awaitsNSQDs reports whether nsqds may be about to connect to a peer that has just started.
func awaitsNSQDs(p api.PeerStatus) bool {
	return p.Orphans+p.Awaited.Running+p.Awaited.Unconfirmed > 0 && fromMillis(p.UptimeMS) < ReconnectTime
}

func checkAwaited(f Facts, p api.PeerStatus, report reportFunc) {
	const impact = "the same change on the other peers would take such an nsqd out of lookups"
	if refusesNSQDs(f.Status.Peers)(p) {
		report(api.Finding{
			What: fmt.Sprintf("%s lacks %s whose address its -tcp-allow-cidr refuses",
				p.Name, text.Plural(p.Awaited.Refused, "nsqd")),
			Impact: impact, Next: "correct that setting, and restart no other peer first. To see the addresses",
			Command: ListRefused,
		})
	}
	if lacksRunningNSQDs(p) {
		report(api.Finding{
			What: fmt.Sprintf("%s lacks at least %s from before its restart that other peers still hear from",
				p.Name, text.Plural(p.Awaited.Running, "nsqd")),
			Impact: impact,
			Next: fmt.Sprintf("check its -tcp-address, its limits and its firewall, "+
				"or give the nsqds its new address. If you meant this, the finding ends %v minutes after its start. "+
				"To see which peers each nsqd has", AwaitLimit.Minutes()),
			Command: text.Command[string]("nsqd sessions"),
		})
	}
}
