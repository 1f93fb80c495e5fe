package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// Probe holds what 'lookupctl check' has observed from its own host.
type Probe struct {
	Peers     []api.PeerStatus
	PeerPings Pings
	NSQDs     []NSQD // each with one sample, which has topics only if the nsqd is drained
	Skipped   int    // the number of nsqds for which time ran out
	// Unregistered holds the topics that each nsqd has, but has not registered. UnregisteredErr says why it may be
	// incomplete.
	Unregistered    map[registry.ProducerID][]string
	UnregisteredErr error
	NSQDsErr        error               // why the nsqds could not be listed
	Lookupds        map[string][]string // each nsqd's lookupd addresses, by ID; nil for one that did not respond
	Dead            []string            // the addresses of StrayLookupds that accept no connection
}

// Pings is the result of requesting /ping from a group of servers.
type Pings struct {
	Names       map[string]string // the name of the server at each address
	Unreachable map[string]error  // the failures, by address
	Skipped     int               // the number of addresses for which time ran out
}

// CheckSize returns a finding if the cluster does not have the expected number of members. Zero allows any.
func CheckSize(peers []api.PeerStatus, expected int) []api.Finding {
	members := slices.DeleteFunc(slices.Clone(peers), func(p api.PeerStatus) bool { return p.Role == api.RoleJoining })
	if expected <= 0 || len(members) == expected {
		return nil
	}
	if len(members) == 0 {
		return []api.Finding{{Rule: "expected", Level: api.LevelUnknown, What: "not checked: " + notAMember}}
	}
	return []api.Finding{{
		Rule: "expected", Level: api.LevelCrit, Next: "start the missing ones with -join, or correct --expect",
		What: fmt.Sprintf("%d peers are members, %d are expected", len(members), expected),
	}}
}

// Findings applies the rules "reachable", "nsqds" and "lookupds".
func (p Probe) Findings() []api.Finding {
	if p.NSQDsErr != nil {
		what := "not checked: " + p.NSQDsErr.Error()
		return append(p.peerFindings(), api.Finding{Rule: "nsqds", Level: api.LevelUnknown, What: what})
	}
	return slices.Concat(p.peerFindings(), p.nsqdFindings(), p.lookupdFindings())
}

// CorrectAdvice changes the findings about lost topics whose nsqd this host has found running. The peers need half a
// minute to notice that, and until then advise to start it.
func CorrectAdvice(check api.Check, running map[registry.ProducerID]bool) {
	for i, f := range check.Findings {
		if f.Rule == "topics" && running[registry.ProducerID(f.Subject)] {
			f.Next, f.Advice, f.Command = "It runs, but is registered at no peer. "+registerAgain, "", ""
			check.Findings[i] = f
		}
	}
}

func (p Probe) peerFindings() (found []api.Finding) {
	for address, err := range p.PeerPings.Unreachable {
		name := p.PeerPings.Names[address]
		found = append(found, api.Finding{
			Level: api.LevelWarn, Subject: name, What: fmt.Sprintf("%s does not answer at %s: %v", name, address, err),
			Impact: "clients on this network cannot use it",
			Next:   "give it a -broadcast-address that is reachable from here, or run the check elsewhere",
		})
	}
	return summarizeProbes("reachable", found, len(p.PeerPings.Names), p.PeerPings.Skipped)
}

// nsqdFindings judges each nsqd with the same function as Why, so that the two cannot disagree.
func (p Probe) nsqdFindings() (found []api.Finding) {
	for _, n := range p.NSQDs {
		for _, problem := range n.problems("", n.Last.Unread()) {
			found = append(found, api.Finding{
				Level: worse(problem.Level, api.LevelWarn), Subject: string(n.ID), What: problem.What,
				Next: problem.advice(),
			})
		}
		if topics := p.Unregistered[n.ID]; len(topics) > 0 {
			found = append(found, api.Finding{
				Level: api.LevelWarn, Subject: string(n.ID),
				What:   fmt.Sprintf("%s has topics that are not registered: %s", n.ID, text.List(topics)),
				Impact: "consumers do not find it for these topics",
				Next:   "they were deleted in lookupd, or wait for room; see " + text.Command("why", topics[0]),
			})
		}
	}
	if p.UnregisteredErr != nil {
		what := "not checked for unregistered topics: " + p.UnregisteredErr.Error()
		found = append(found, api.Finding{Level: api.LevelUnknown, What: what})
	}
	return summarizeProbes("nsqds", found, len(p.NSQDs), p.Skipped)
}

// summarizeProbes completes the findings of a rule that has probed a number of servers, and keeps the worst.
func summarizeProbes(rule string, found []api.Finding, probed, skipped int) []api.Finding {
	slices.SortStableFunc(found, func(a, b api.Finding) int {
		return cmp.Or(compareLevels(b.Level, a.Level), cmp.Compare(a.Subject, b.Subject))
	})
	if more := len(found) - text.MaxListed; more > 0 {
		what := fmt.Sprintf("and %d more", more)
		found = append(found[:text.MaxListed], api.Finding{Level: api.LevelWarn, What: what})
	}
	if skipped > 0 {
		what := fmt.Sprintf("%d addresses were not asked in time", skipped)
		found = append(found, api.Finding{Level: api.LevelWarn, What: what, Next: "give a longer --timeout"})
	}
	if len(found) == 0 {
		found = []api.Finding{{Level: api.LevelOK, What: fmt.Sprintf("%d of %d answer from here", probed, probed)}}
	}
	for i := range found {
		found[i].Rule = rule
	}
	return found
}

func (p Probe) isPeer(address string) bool {
	return slices.ContainsFunc(p.Peers, func(peer api.PeerStatus) bool { return peer.TCPAddress == address })
}

// KnowsAllPeers reports whether the rule "lookupds" can run. A peer that is down has no known address.
func (p Probe) KnowsAllPeers() bool { return !p.isPeer("") }

// StrayLookupds returns the lookupd addresses that no peer announces, each with the nsqds that use it.
// Such an address is harmless if it accepts connections: it is an alias of a peer, or an nsqlookupd.
func (p Probe) StrayLookupds() map[string][]string {
	stray := map[string][]string{}
	for _, id := range slices.Sorted(maps.Keys(p.Lookupds)) {
		for _, address := range slices.DeleteFunc(slices.Clone(p.Lookupds[id]), p.isPeer) {
			stray[address] = append(stray[address], id)
		}
	}
	return stray
}

// lookupdFindings reports nsqds that depend on one peer, or still use a lookupd that is gone.
func (p Probe) lookupdFindings() (found []api.Finding) {
	const rule, next = "lookupds", "lookupctl nsqd set-lookupds connects all nsqds to all peers"
	isDown := func(peer api.PeerStatus) bool { return peer.Health == api.HealthDown }
	if !p.KnowsAllPeers() && slices.ContainsFunc(p.Peers, isDown) {
		return []api.Finding{{Rule: rule, Level: api.LevelUnknown, What: "not checked: a peer is down"}}
	}
	if len(p.Lookupds) == 0 || !p.KnowsAllPeers() {
		return nil
	}
	var single []string
	for _, id := range slices.Sorted(maps.Keys(p.Lookupds)) {
		if list := p.Lookupds[id]; len(list) == 1 && p.isPeer(list[0]) && len(p.Peers) > 1 {
			single = append(single, id)
		}
	}
	if len(single) > 0 {
		found = append(found, api.Finding{
			Rule: rule, Level: api.LevelWarn, What: "these nsqds know one peer alone: " + text.List(single),
			Impact: "while that peer is down, nobody hears of new topics on them", Next: next,
		})
	}
	stray := p.StrayLookupds()
	for _, address := range p.Dead {
		found = append(found, api.Finding{
			Rule: rule, Level: api.LevelWarn, Subject: address,
			Impact: "each of their changes can take a second longer",
			What: "nothing answers from here at " + address + ", which these nsqds still know: " +
				text.List(stray[address]),
			Next: "if a peer belongs there, start it. Otherwise " + next,
		})
	}
	if len(found) == 0 {
		what := "no nsqd depends on one peer, or knows one that is gone"
		return []api.Finding{{Rule: rule, Level: api.LevelOK, What: what}}
	}
	return found
}
