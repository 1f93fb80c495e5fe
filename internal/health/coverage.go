package health

import (
	"fmt"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

var coverageRule = rule{
	name: "coverage", run: checkCoverage, needs: needs{repairAttempts}, readsRegistry: true,
	passed:   "every voter has reached every nsqd that it has tried, as channel repair requires",
	redacted: "channel repair does not cover an nsqd",
}

const reachAdvice = "open the nsqd's HTTP port to all peers, or correct its -broadcast-address and " +
	"-broadcast-http-port, which must lead to this nsqd alone. " +
	"If it requires a client certificate, give the peers -http-client-tls-cert"

// checkCoverage reports the nsqds that a voter cannot reach. Only the leader repairs, but any voter can become leader.
func checkCoverage(f Facts, report reportFunc) {
	withRepairChannels, _ := repairSettings(&f.Status)
	switch {
	case isAllRepairOff(&f.Status):
		report(api.Finding{
			Level: api.LevelOK, What: "channel repair is off, so this rule does not apply", Passed: true,
		})
	case withRepairChannels == "": // A peer that is down or starting must not turn the notes into warnings.
		checkDefaultCoverage(f, report)
	default:
		checkFullCoverage(f, report)
	}
}

// checkDefaultCoverage names the voters that cannot reach nsqds. An operator who has asked for no repair may have a
// firewall on purpose, so that is only a note, unless another voter gets through.
func checkDefaultCoverage(f Facts, report reportFunc) {
	isVoterName := func(name string) bool { return isVoter(findPeer(&f.Status, name)) }
	waits := commitWaits(&f.Status)
	voters, reasons := map[string][]string{}, map[string]string{} // Both have a description of nsqds as their key.
	for _, p := range f.Status.Peers {
		if !isVoter(p) || p.Coverage == nil {
			continue
		}
		var disputed, others []api.UnreachableNSQD
		for _, n := range p.Coverage.First {
			if slices.ContainsFunc(n.ReachedBy, isVoterName) {
				disputed = append(disputed, n)
			} else if !waits[n.Producer].failed { // The rule verified names a client that may be no nsqd.
				others = append(others, n)
			}
		}
		unlisted := p.Coverage.Unreachable - len(p.Coverage.First)
		if len(disputed) > 0 {
			report(api.Finding{
				Subject: p.Name,
				What: fmt.Sprintf("%s cannot reach the HTTP port of %s, although %s can (%s)", p.Name,
					describeNSQDs(disputed, len(disputed), unlisted > 0), text.List(disputed[0].ReachedBy),
					disputed[0].Reason),
				Impact: "while this peer leads, channels can miss the first messages of an nsqd that starts",
				Next:   "open the HTTP ports of the nsqds to this peer, as they are to the others",
			})
		} else if len(others) > 0 {
			nsqds := describeNSQDs(others, len(others)+unlisted, false)
			voters[nsqds], reasons[nsqds] = append(voters[nsqds], p.Name), others[0].Reason
		}
	}
	for _, nsqds := range slices.Sorted(maps.Keys(voters)) {
		report(api.Finding{
			Level: api.LevelOK,
			What: fmt.Sprintf("%s cannot reach the HTTP port of %s (%s)",
				text.List(voters[nsqds]), nsqds, reasons[nsqds]),
			Impact: "as with nsqlookupd, channels can miss the first messages of an nsqd that starts",
			Next:   "to prevent that, " + reachAdvice,
		})
	}
}

// describeNSQDs names the first of count nsqds.
func describeNSQDs(first []api.UnreachableNSQD, count int, mayBeMore bool) string {
	switch {
	case mayBeMore:
		return fmt.Sprintf("at least %s, such as %s", text.Plural(count, "nsqd"), first[0].Producer)
	case count > 1:
		return fmt.Sprintf("%d nsqds, such as %s", count, first[0].Producer)
	}
	return string(first[0].Producer)
}

// checkFullCoverage names the nsqds that -repair-channels does not cover. One that has only a shared address, as behind
// a load balancer, gets a note, because it loses nothing until it lacks a channel.
func checkFullCoverage(f Facts, report reportFunc) {
	peers, worst, count := map[registry.ProducerID][]string{}, map[registry.ProducerID]api.UnreachableNSQD{}, 0
	for _, p := range f.Status.Peers {
		if !isVoter(p) || p.Coverage == nil {
			continue
		}
		count = max(count, p.Coverage.Unreachable)
		for _, n := range p.Coverage.First {
			peers[n.Producer] = append(peers[n.Producer], p.Name)
			if _, isKnown := worst[n.Producer]; !isKnown || !n.Shared { // Any other reason is more severe.
				worst[n.Producer] = n
			}
		}
	}
	waits := commitWaits(&f.Status)
	var warnings, notes []api.Finding
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		finding := api.Finding{
			Subject: string(id),
			What: fmt.Sprintf("%s gets no channel repair from %s, which cannot reach it (%s)",
				id, text.List(peers[id]), worst[id].Reason),
			Impact: "if the leader cannot reach an nsqd, channels can miss the first messages of its new topics",
			Next:   reachAdvice,
		}
		if worst[id].Shared {
			finding.Next += ". If another nsqd announces its address by mistake, correct that one instead"
		}
		if worst[id].Shared && !waits[id].failed && !mayHaveGap(&f.Status, id) {
			finding.Level = api.LevelOK
			notes = append(notes, finding)
		} else {
			warnings = append(warnings, finding)
		}
	}
	reportNSQDs(report, warnings, "peers also cannot reach or repair these nsqds")
	reportNSQDs(report, notes, "these nsqds also have only a shared address, and get no repair")
	if rest := count - len(peers); rest > 0 {
		finding := api.Finding{What: "channel repair does not cover at least " + text.Plural(rest, "more nsqd")}
		if len(warnings) == 0 && len(notes) > 0 { // The named nsqds are the only evidence about the rest.
			finding.Level, finding.Impact = api.LevelOK, notes[0].Impact
		}
		report(finding)
	}
}

// mayHaveGap reports whether an nsqd lacks a channel, or the status has no room left to say so.
func mayHaveGap(s *api.Status, id registry.ProducerID) bool {
	return len(s.Gaps) == maxGroups || slices.ContainsFunc(s.Gaps, func(g api.GapGroup) bool { return g.NSQD == id })
}

// IsRepairOff reports whether all peers are known to run without -repair-channels.
func IsRepairOff(s *api.Status) bool {
	return !slices.ContainsFunc(s.Peers, func(p api.PeerStatus) bool {
		return p.RepairChannels == nil || *p.RepairChannels
	})
}

// isAllRepairOff reports whether all peers are also known to have -repair-starting-nsqds=false.
func isAllRepairOff(s *api.Status) bool {
	mayRepair := func(p api.PeerStatus) bool { return !isKnownAs(p.RepairStarting, false) }
	return IsRepairOff(s) && !slices.ContainsFunc(s.Peers, mayRepair)
}
