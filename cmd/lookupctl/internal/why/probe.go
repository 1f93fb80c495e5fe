package why

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// connectGrace is how long an nsqd may take to connect to a peer after either has started. It needs one 15 s heartbeat
// to notice a lost connection, and another to reconnect.
const connectGrace = 35 * time.Second

const setLookupds = "lookupctl nsqd set-lookupds connects all nsqds to all peers. " +
	"During a migration, run it in the directory of the plan, so that it keeps every nsqlookupd"

// Probe holds what 'lookupctl check' has observed from its own host.
type Probe struct {
	Status    api.Status
	Now       time.Time
	PeerPings Pings
	NSQDs     []NSQD // each with one sample, which has topics only if the nsqd is drained
	Skipped   int    // the number of nsqds for which time ran out
	// Unregistered holds the topics that each nsqd has not registered, and the channels that fill unread there although
	// lookupd lacks them. UnregisteredErr says why it may be incomplete.
	Unregistered    map[registry.ProducerID][]registry.Name
	UnregisteredErr error
	NSQDsErr        error               // why the nsqds could not be listed
	Lookupds        map[string][]string // each nsqd's lookupd addresses, by ID, if they could be read
	Dead            []string            // the addresses of StrayLookupds that accept no connection
	Producers       []api.ProducerState // the nsqds with their sessions
	ProducersErr    error
	Running         map[registry.ProducerID]bool // the nsqds that have left the registry, but still respond
}

// Pings is the result of requesting /ping from a group of servers.
type Pings struct {
	Names       map[string]string // the name of the server at each address
	Unreachable map[string]error  // the failures, by address
	Skipped     int               // the number of addresses for which time ran out
}

// Findings applies the rules that need a probe.
func (p Probe) Findings() []api.Finding {
	const allAnswer = "%[1]d of %[1]d answer from here"
	return slices.Concat(
		health.Evaluate(p.Status, "reachable", fmt.Sprintf(allAnswer, len(p.PeerPings.Names)), p.checkReachable(),
			health.PeerHTTPAddresses),
		health.Evaluate(p.Status, "nsqds", fmt.Sprintf(allAnswer, len(p.NSQDs)), p.checkNSQDs(),
			health.CurrentState, p.nsqdContacts, p.nsqdTopics),
		health.Evaluate(p.Status, "lookupds", "no nsqd depends on one peer, or knows one that is gone",
			p.checkLookupds(),
			health.CurrentState, health.PeerTCPAddresses, health.PeersInSync, p.nsqdContacts, p.nsqdLinks))
}

// CorrectAdvice changes the findings about lost topics whose nsqd this host has found running. The peers need half a
// minute to notice that, and until then advise to start it. It also names the nsqd to correct if two share an address.
func (p Probe) CorrectAdvice(check api.Check) {
	p.blameNeighbours(check)
	for i, f := range check.Findings {
		if f.Rule == "topics" && p.Running[registry.ProducerID(f.Subject)] {
			f.Next, f.Advice, f.Command = "It runs, but is registered at no peer. "+registerAgain, "", ""
			check.Findings[i] = f
		}
	}
}

func (p Probe) checkReachable() (found []api.Finding) {
	for address, err := range p.PeerPings.Unreachable {
		name := p.PeerPings.Names[address]
		found = append(found, api.Finding{
			Level: api.LevelWarn, Subject: name, What: fmt.Sprintf("%s does not answer at %s: %v", name, address, err),
			Impact: "clients on this network cannot use it",
			Next:   "give it a -broadcast-address that is reachable from here, or run the check elsewhere",
		})
	}
	return worstProbes(found, p.PeerPings.Skipped)
}

// checkNSQDs judges each nsqd with the same function as Diagnose, so that the two cannot disagree.
func (p Probe) checkNSQDs() (found []api.Finding) {
	neighbours := p.mistakenNeighbours()
	for _, n := range p.NSQDs {
		for _, problem := range n.problems("", n.Last.Backlog("")) {
			next := problem.advice()
			if problem.Cause == CauseAddressWrong && slices.Contains(neighbours[n.Responder], string(n.ID)) {
				next = adviseOnNeighbours(n.Responder, neighbours[n.Responder])
			}
			found = append(found, api.Finding{
				Level: worse(problem.Level, api.LevelWarn), Subject: string(n.ID), What: problem.What,
				Next: next,
			})
		}
		var topics []string
		for _, name := range p.Unregistered[n.ID] {
			if name.Channel == "" {
				topics = append(topics, name.Topic)
			}
		}
		if len(topics) > 0 {
			found = append(found, api.Finding{
				Level: api.LevelWarn, Subject: string(n.ID),
				What:   fmt.Sprintf("%s has topics that are not registered: %s", n.ID, text.List(topics)),
				Impact: "consumers do not find it for these topics",
				Next:   "they were deleted in lookupd, or wait for room; see " + text.Command("why", topics[0]),
			})
		}
	}
	return append(worstProbes(found, p.Skipped), p.checkUnreadChannels()...)
}

// checkUnreadChannels reports the channels that lookupd lacks and that fill on nsqds, in one finding for all nsqds.
func (p Probe) checkUnreadChannels() []api.Finding {
	var names []registry.Name
	nsqds := map[registry.Name][]registry.ProducerID{}
	for _, n := range p.NSQDs {
		for _, name := range p.Unregistered[n.ID] {
			if name.Channel == "" {
				continue
			}
			if nsqds[name] == nil {
				names = append(names, name)
			}
			nsqds[name] = append(nsqds[name], n.ID)
		}
	}
	if len(names) == 0 {
		return nil
	}
	var described []string
	for _, name := range names {
		where := string(nsqds[name][0])
		if others := len(nsqds[name]) - 1; others > 0 {
			where += " and " + text.Plural(others, "other nsqd")
		}
		described = append(described, fmt.Sprintf("%s/%s (on %s)", name.Topic, name.Channel, where))
	}
	finding := api.Finding{
		Level:  api.LevelWarn,
		What:   "these channels are not in lookupd, but fill on nsqds without a consumer: " + text.List(described),
		Impact: "each keeps a copy of every message of its topic, which can fill the nsqd's disk",
		Next: "if you deleted one in lookupd, repeat 'lookupctl channel delete' with --everywhere, which deletes its " +
			"messages on all nsqds. Otherwise start its consumer. To see who still reads the first one",
		Command: text.Command("why", names[0].Topic, names[0].Channel),
	}
	// Without -repair-channels, this can be a host's own channel that an operator keeps from new nsqds, and whose
	// consumer runs only from time to time.
	if health.IsRepairOff(&p.Status) {
		finding.Level = api.LevelOK
	}
	return []api.Finding{finding}
}

// OmitDeletedTopics removes from Unregistered the topics whose deletion the rule "topics" of a check reports, which it
// does once for all nsqds.
func (p Probe) OmitDeletedTopics(check api.Check) {
	isWarning := func(f api.Finding) bool { return f.Rule == "topics" && f.Level == api.LevelWarn }
	if !slices.ContainsFunc(check.Findings, isWarning) { // The check may be older than the status.
		return
	}
	isReported := map[string]bool{}
	for _, peer := range p.Status.Peers {
		for _, u := range peer.Unlisted {
			isReported[u.Topic] = isReported[u.Topic] || !u.Recent
		}
	}
	for id, names := range p.Unregistered {
		p.Unregistered[id] = slices.DeleteFunc(names, func(name registry.Name) bool {
			return name.Channel == "" && isReported[name.Topic]
		})
	}
}

// worstProbes returns the worst findings of a rule that has probed many servers, and warns if time ran out.
func worstProbes(found []api.Finding, skipped int) []api.Finding {
	slices.SortStableFunc(found, func(a, b api.Finding) int {
		return cmp.Or(api.CompareLevels(b.Level, a.Level), text.CompareNames(a.Subject, b.Subject))
	})
	if more := len(found) - text.MaxListed; more > 0 {
		what := fmt.Sprintf("and %d more", more)
		found = append(found[:text.MaxListed], api.Finding{Level: api.LevelWarn, What: what})
	}
	if skipped > 0 {
		what := text.Count(skipped, "address was", "addresses were") + " not asked in time"
		found = append(found, api.Finding{Level: api.LevelWarn, What: what, Next: "give a longer --timeout"})
	}
	return found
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
func (p Probe) checkLookupds() (found []api.Finding) {
	if health.CountMembers(p.Status.Peers) > 1 {
		found = p.checkSingleSessions()
	}
	stray := p.StrayLookupds()
	for _, address := range p.Dead {
		found = append(found, api.Finding{
			Subject: address, Impact: "each of their changes can take a second longer",
			What: "nothing answers from here at " + address + ", which these nsqds still know: " +
				text.List(stray[address]),
			Next: "if a peer or an nsqlookupd belongs there, start it. Otherwise " + setLookupds,
		})
	}
	return found
}

// checkSingleSessions reports the nsqds that have an open session with only one peer. Their lookupd addresses only
// explain why.
func (p Probe) checkSingleSessions() (found []api.Finding) {
	open := map[registry.ProducerID]int{}
	for _, producer := range p.Producers {
		for _, s := range producer.Sessions {
			if s.State == api.SessionOpen {
				open[producer.ID]++
			}
		}
	}
	peersSettled := health.MembersSettled(p.Status.Peers, connectGrace)
	var configured, balanced, connecting, blocked []string
	for _, n := range p.NSQDs {
		id := string(n.ID)
		switch addresses, read := p.Lookupds[id]; {
		case !read:
		case len(addresses) == 1 && p.isPeer(addresses[0]): // It will never have a second session.
			configured = append(configured, id)
		case open[n.ID] != 1:
		case len(addresses) == 1:
			balanced = append(balanced, id)
		case !peersSettled || health.IsRecent(time.Unix(n.Last.StartTime, 0), p.Now, connectGrace):
			connecting = append(connecting, id)
		default:
			blocked = append(blocked, id)
		}
	}
	reportAll := func(ids []string, level api.Level, what, next string) {
		if len(ids) > 0 {
			found = append(found, api.Finding{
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
	return found
}

// nsqdContacts requires lookupctl to have listed the nsqds, and to have tried each of them.
func (p Probe) nsqdContacts(health.Facts) string {
	switch {
	case p.NSQDsErr != nil:
		return p.NSQDsErr.Error()
	case p.Skipped > 0:
		return "time ran out for " + text.Plural(p.Skipped, "nsqd")
	}
	return ""
}

// nsqdTopics requires lookupctl to have compared the topics of the nsqds with the registry.
func (p Probe) nsqdTopics(health.Facts) string {
	if err := p.UnregisteredErr; err != nil {
		return "cannot look for unregistered topics: " + err.Error()
	}
	return ""
}

// nsqdLinks requires the sessions and the lookupd addresses of every nsqd.
func (p Probe) nsqdLinks(health.Facts) string {
	if err := p.ProducersErr; err != nil {
		return err.Error()
	}
	var unread []string
	for _, n := range p.NSQDs {
		if _, read := p.Lookupds[string(n.ID)]; !read {
			unread = append(unread, string(n.ID))
		}
	}
	if len(unread) > 0 {
		return "cannot read the lookupd addresses of " + text.List(unread)
	}
	return ""
}
