package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// connectGrace is how long an nsqd may take to connect to a peer after either has started. It needs one 15 s heartbeat
// to notice a lost connection, and another to reconnect.
const connectGrace = 35 * time.Second

const setLookupds = "lookupctl nsqd set-lookupds connects all nsqds to all peers"

// Probe holds what 'lookupctl check' has observed from its own host.
type Probe struct {
	Status    api.Status
	Now       time.Time
	PeerPings Pings
	NSQDs     []NSQD // each with one sample, which has topics only if the nsqd is drained
	Skipped   int    // the number of nsqds for which time ran out
	// Unregistered holds the topics that each nsqd has, but has not registered. UnregisteredErr says why it may be
	// incomplete.
	Unregistered    map[registry.ProducerID][]string
	UnregisteredErr error
	NSQDsErr        error               // why the nsqds could not be listed
	Lookupds        map[string][]string // each nsqd's lookupd addresses, by ID, if they could be read
	Dead            []string            // the addresses of StrayLookupds that accept no connection
	Producers       []api.ProducerState // the nsqds with their sessions
	ProducersErr    error
}

// Pings is the result of requesting /ping from a group of servers.
type Pings struct {
	Names       map[string]string // the name of the server at each address
	Unreachable map[string]error  // the failures, by address
	Skipped     int               // the number of addresses for which time ran out
}

// CheckSize returns a finding if the cluster does not have the expected number of members. Zero allows any.
func CheckSize(s api.Status, expected int) []api.Finding {
	if expected <= 0 {
		return nil
	}
	run := func(f Facts, report reportFunc) {
		if members := countPeers(f.Status.Peers, isMember); members > 0 && members != expected {
			report(api.Finding{
				Level: api.LevelCrit, What: fmt.Sprintf("%d peers are members, %d are expected", members, expected),
				Next: "start the missing ones with -join, or correct --expect",
			})
		}
	}
	return rule{name: "expected", run: run, needs: needs{currentState}}.evaluate(Facts{Status: s})
}

// Findings applies the rules that need a probe.
func (p Probe) Findings() []api.Finding {
	const allAnswer = "%[1]d of %[1]d answer from here"
	return runRules(Facts{Status: p.Status, Now: p.Now, probe: p}, []rule{
		{
			name: "reachable", run: checkReachable, needs: needs{peerHTTPAddresses},
			passed: fmt.Sprintf(allAnswer, len(p.PeerPings.Names)),
		},
		{
			name: "nsqds", run: checkNSQDs, needs: needs{currentState, nsqdContacts, nsqdTopics},
			passed: fmt.Sprintf(allAnswer, len(p.NSQDs)),
		},
		{
			name: "lookupds", run: checkLookupds,
			needs:  needs{currentState, peerTCPAddresses, peersInSync, nsqdContacts, nsqdLinks},
			passed: "no nsqd depends on one peer, or knows one that is gone",
		},
	}).Findings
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

func checkReachable(f Facts, report reportFunc) {
	var found []api.Finding
	for address, err := range f.probe.PeerPings.Unreachable {
		name := f.probe.PeerPings.Names[address]
		found = append(found, api.Finding{
			Level: api.LevelWarn, Subject: name, What: fmt.Sprintf("%s does not answer at %s: %v", name, address, err),
			Impact: "clients on this network cannot use it",
			Next:   "give it a -broadcast-address that is reachable from here, or run the check elsewhere",
		})
	}
	reportProbes(report, found, f.probe.PeerPings.Skipped)
}

// checkNSQDs judges each nsqd with the same function as Why, so that the two cannot disagree.
func checkNSQDs(f Facts, report reportFunc) {
	var found []api.Finding
	for _, n := range f.probe.NSQDs {
		for _, problem := range n.problems("", n.Last.Unread()) {
			found = append(found, api.Finding{
				Level: worse(problem.Level, api.LevelWarn), Subject: string(n.ID), What: problem.What,
				Next: problem.advice(),
			})
		}
		if topics := f.probe.Unregistered[n.ID]; len(topics) > 0 {
			found = append(found, api.Finding{
				Level: api.LevelWarn, Subject: string(n.ID),
				What:   fmt.Sprintf("%s has topics that are not registered: %s", n.ID, text.List(topics)),
				Impact: "consumers do not find it for these topics",
				Next:   "they were deleted in lookupd, or wait for room; see " + text.Command("why", topics[0]),
			})
		}
	}
	reportProbes(report, found, f.probe.Skipped)
}

// reportProbes reports the worst findings of a rule that has probed many servers, and warns if time ran out.
func reportProbes(report reportFunc, found []api.Finding, skipped int) {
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
	for _, finding := range found {
		report(finding)
	}
}

func (p Probe) isPeer(address string) bool {
	return slices.ContainsFunc(p.Status.Peers, func(peer api.PeerStatus) bool { return peer.TCPAddress == address })
}

// KnowsAllPeers reports whether StrayLookupds is reliable. A peer that is down has no known address.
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

// checkLookupds reports nsqds that depend on one peer, or still use a lookupd that is gone.
func checkLookupds(f Facts, report reportFunc) {
	if countPeers(f.Status.Peers, isMember) > 1 {
		checkSingleSessions(f, report)
	}
	stray := f.probe.StrayLookupds()
	for _, address := range f.probe.Dead {
		report(api.Finding{
			Subject: address, Impact: "each of their changes can take a second longer",
			What: "nothing answers from here at " + address + ", which these nsqds still know: " +
				text.List(stray[address]),
			Next: "if a peer belongs there, start it. Otherwise " + setLookupds,
		})
	}
}

// checkSingleSessions reports the nsqds that have an open session with only one peer. Their lookupd addresses only
// explain why.
func checkSingleSessions(f Facts, report reportFunc) {
	open := map[registry.ProducerID]int{}
	for _, p := range f.probe.Producers {
		for _, s := range p.Sessions {
			if s.State == api.SessionOpen {
				open[p.ID]++
			}
		}
	}
	peersSettled := !slices.ContainsFunc(f.Status.Peers, func(p api.PeerStatus) bool {
		return isMember(p) && (isFailing(p) || isUnavailable(p) || fromMillis(p.UptimeMS) < connectGrace)
	})
	var configured, balanced, connecting, blocked []string
	for _, n := range f.probe.NSQDs {
		id := string(n.ID)
		switch addresses, read := f.probe.Lookupds[id]; {
		case !read:
		case len(addresses) == 1 && f.probe.isPeer(addresses[0]): // It will never have a second session.
			configured = append(configured, id)
		case open[n.ID] != 1:
		case len(addresses) == 1:
			balanced = append(balanced, id)
		case !peersSettled || f.Now.Sub(time.Unix(n.Last.StartTime, 0)) < connectGrace:
			connecting = append(connecting, id)
		default:
			blocked = append(blocked, id)
		}
	}
	reportAll := func(ids []string, level api.Level, what, next string) {
		if len(ids) > 0 {
			report(api.Finding{
				Level: level, What: "these nsqds " + what + ": " + text.List(ids), Next: next,
				Impact: "while that peer is down, nobody hears of new topics on them",
			})
		}
	}
	reportAll(configured, api.LevelWarn, "know one peer alone", setLookupds)
	reportAll(blocked, api.LevelWarn, "have a session with only one peer",
		"look at their logs, and at firewalls between them and the other peers. If they lack addresses, "+setLookupds)
	reportAll(balanced, api.LevelOK, "reach one peer, through an address that no peer announces",
		"a load balancer moves them to another peer. If it is none, "+setLookupds)
	reportAll(connecting, api.LevelOK, "have a session with only one peer so far",
		"check again in half a minute: they or a peer have just started")
}
