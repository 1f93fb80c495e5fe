package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// Probe holds what 'lookupctl check' has observed from its own host.
type Probe struct {
	Peers     []api.PeerStatus
	PeerPings Pings
	NSQDPings Pings
	NSQDsErr  error               // why the nsqds could not be listed
	Lookupds  map[string][]string // each nsqd's lookupd addresses, by ID; nil for one that did not respond
	Dead      []string            // the addresses of StrayLookupds that accept no connection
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
	return []api.Finding{{
		Rule: "expected", Level: api.LevelCrit, Next: "start the missing ones with -join, or correct --expect",
		What: fmt.Sprintf("%d peers are members, %d are expected", len(members), expected),
	}}
}

// Findings applies the rules "reachable", "nsqds" and "lookupds".
func (p Probe) Findings() []api.Finding {
	peers := p.PeerPings.findings("reachable", "clients on this network cannot use it", func(string) string {
		return "give it a -broadcast-address that is reachable from here, or run the check elsewhere"
	})
	if p.NSQDsErr != nil {
		what := "the nsqds are not known: " + p.NSQDsErr.Error()
		return append(peers, api.Finding{Rule: "nsqds", Level: api.LevelWarn, What: what})
	}
	nsqds := p.NSQDPings.findings("nsqds", "consumers elsewhere may not reach it either", func(id string) string {
		return "give that nsqd a -broadcast-address that resolves and is reachable, " +
			"or set its address for clients like this host: " + text.Command("nsqd address", id, "NETWORK", "HOST:PORT")
	})
	return slices.Concat(peers, nsqds, p.lookupdFindings())
}

func (p Pings) findings(rule, impact string, next func(name string) string) (found []api.Finding) {
	for address, err := range p.Unreachable {
		name := p.Names[address]
		found = append(found, api.Finding{
			Rule: rule, Level: api.LevelWarn, Subject: name, Impact: impact, Next: next(name),
			What: fmt.Sprintf("%s does not answer at %s: %v", name, address, err),
		})
	}
	slices.SortFunc(found, func(a, b api.Finding) int { return cmp.Compare(a.Subject, b.Subject) })
	if more := len(found) - text.MaxListed; more > 0 {
		what := fmt.Sprintf("and %d more", more)
		found = append(found[:text.MaxListed], api.Finding{Rule: rule, Level: api.LevelWarn, What: what})
	}
	if p.Skipped > 0 {
		what := fmt.Sprintf("%d addresses were not asked in time", p.Skipped)
		found = append(found, api.Finding{
			Rule: rule, Level: api.LevelWarn, What: what,
			Next: "give a longer --timeout",
		})
	}
	if n := len(p.Names); len(found) == 0 {
		return []api.Finding{{Rule: rule, Level: api.LevelOK, What: fmt.Sprintf("%d of %d answer from here", n, n)}}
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
			Next: next,
		})
	}
	if len(found) == 0 {
		what := "no nsqd depends on one peer, or knows one that is gone"
		return []api.Finding{{Rule: rule, Level: api.LevelOK, What: what}}
	}
	return found
}
