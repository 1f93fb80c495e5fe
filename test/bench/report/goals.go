package report

import (
	"fmt"
	"time"
)

// Systems, as measurements name them. Load goes to all processes of a system,
// unless Leader or Follower is added. Lookups may be old if Stale is added.
const (
	Lookupd   = "lookupd 3"
	Lookupd5  = "lookupd 5"
	Baseline  = "baseline 3"
	Baseline5 = "baseline 5"
	NSQ       = "nsqlookupd"
	NSQ3      = "nsqlookupd x 3"
	Etcd      = "etcd 3"

	Leader   = ", leader"
	Follower = ", follower"
	Stale    = ", stale"

	Repairs = ", -repair-channels"
)

// LookupWorkload names lookups on so many topics through so many connections.
func LookupWorkload(topics, connections int) string {
	return fmt.Sprintf("lookup, %s, %s", count(topics, "topic"), count(connections, "connection"))
}

// ListWorkload names /nodes or /topics on so many topics.
func ListWorkload(path string, topics int) string {
	return fmt.Sprintf("%s, %s", path, count(topics, "topic"))
}

// RegisterWorkload names new REGISTERs from so many sessions.
func RegisterWorkload(sessions int) string {
	return "new REGISTER, " + count(sessions, "session")
}

// RepeatWorkload names REGISTERs of what is registered.
func RepeatWorkload(sessions int) string {
	return "repeated REGISTER, " + count(sessions, "session")
}

// RegistrationsText names a registry by its size.
func RegistrationsText(s Sizes, topics int) string {
	return count(s.Registrations(topics), "registration")
}

// NSQDsText names an installation by its size.
func NSQDsText(nsqds int) string { return count(nsqds, "nsqd") }

// ReturnWorkload names the restart of an nsqd.
func ReturnWorkload(topics, channels int) string {
	return fmt.Sprintf("an nsqd with %s of %s restarts", count(topics, "topic"), count(channels, "channel"))
}

// Condition is what happens to the registry during the lookups of a FleetWorkload.
type Condition string

// The conditions of a FleetWorkload.
const (
	Quiet  Condition = "quiet"
	Writes Condition = "unrelated writes"
	Misses Condition = "cache misses"
	// BusyWrites is Writes with four times the connections, at the leader as well as at a follower.
	BusyWrites Condition = "unrelated writes, 128 connections"
)

// FleetWorkload names lookups of topics that have the given number of nsqds each.
func FleetWorkload(nsqds int, c Condition) string {
	return fmt.Sprintf("fleet lookup, %s, %s", NSQDsText(nsqds), c)
}

// Workloads of one kind only.
const (
	Storm      = "reconnect storm"
	Idle       = "idle sessions that ping"
	Churn      = "25 ephemeral channels come and go each second"
	Mixed      = "lookups while registrations run"
	Kill       = "leader killed"
	Freeze     = "leader frozen"
	Stability  = "disturbances that must not change the leader"
	Fallback   = "lookup without a quorum"
	Regression = "lookup on all peers"
	Isolated   = "lookup right after an isolated write"
	Huge       = "huge registry"
	Crowd      = "crowd"
	Answers    = "all large answers at once"

	IdleFleet      = "idle nsqds"
	IdleCluster    = "idle cluster"
	Memory         = "memory with 20 nsqds and 200 lookups a second"
	OneConnection  = "lookup on a follower, 1 connection"
	BeforeFallback = "lookup with a quorum" // The control of Fallback, on the same peers.
)

// Workloads in which nsqds start.
const (
	Greeting         = "an empty nsqd greets three servers"
	LongPoll         = "a long poll finds a new nsqd"
	Startup          = "start-up window, 2,000 channels"
	StartupSlowDisks = Startup + ", each fsync 5 ms slower"
	StartupBlocked   = Startup + ", HTTP port blocked"
	StartupPublished = Startup + ", published ports"
	StartupDistant   = StartupPublished + " and latency"
	FleetRestart     = "fleet restart"
)

// FleetTopics is how many topics each nsqd has in FleetRestart and IdleFleet.
const FleetTopics = 10

// Who asks in a crowd.
const (
	Polls     = "consumers' polls"
	Starting  = "nsqds that start at once"
	Operators = "health checks and operators"
)

// The rolling restarts, and who takes part in them besides Polls.
const (
	RollingTenth = "rolling restart, a tenth of the nsqds on each topic"
	RollingAll   = "rolling restart, all nsqds on each topic"
	// RollingWatchers has the topology of RollingAll, but its consumers only watch.
	RollingWatchers = "rolling restart, only watchers"
	// RollingCost has the topology of RollingTenth, but its consumers only poll, because nsqlookupd has no watches.
	RollingCost = "rolling restart, only polls"

	Watchers    = "consumers' watches"
	Restarting  = "nsqds that restart"
	AllClients  = "all clients"
	BusiestPeer = "busiest peer"
)

// The floods, and the variants of a system in them.
const (
	Flood             = "flood within the limits"
	FloodTotalLimit   = "flood at the total connection limit"
	FloodAddressLimit = "flood at the limit for one address"
	FloodLatency      = "flood with 10 ms between the peers"
	FloodStalled      = "clients that wait or never read"
	FloodNoQuorum     = "flood without a quorum"

	BelowLimit = ", below the limit"
	PastLimit  = ", past the limit"
	Stalled    = ", with stalled clients"
)

// MaxRecovery is how long after a rolling restart the peers may take to serve normally.
const MaxRecovery = 10 * time.Second

// bound says what a goal demands.
type bound int

const (
	reported bound = iota // nothing
	atLeast
	atMost
)

// Goal is a row of the table: a value, or a ratio of two.
type Goal struct {
	Name  string
	Of    Key
	Over  Key // zero: the value itself counts
	Unit  string
	bound bound
	limit float64
	worst bool // all rounds must reach the goal, not just their median
}

// demand returns the goal in words.
func (g Goal) demand() string {
	switch g.bound {
	case atLeast:
		return "at least " + figure(g.limit) + g.unit()
	case atMost:
		return "at most " + figure(g.limit) + g.unit()
	}
	return "reported"
}

func (g Goal) unit() string {
	if g.Unit == "" {
		return " times"
	}
	return " " + g.Unit
}

// Outcome is a goal and what was measured.
type Outcome struct {
	Goal
	Measured bool
	Spread
	Reached bool
	Failed  bool // some operations behind the figures
}

// verdict returns the outcome in a word.
func (o Outcome) verdict() string {
	switch {
	case !o.Measured:
		return "not measured"
	case o.Failed:
		return "NO, some failed"
	case o.bound == reported:
		return "-"
	case o.Reached:
		return "yes"
	}
	return "NO"
}

// Judge returns the outcomes of all goals.
func Judge(r *Run) []Outcome {
	var outcomes []Outcome
	for _, g := range goals(r.Sizes) {
		outcomes = append(outcomes, judge(r, g))
	}
	return outcomes
}

func judge(r *Run, g Goal) Outcome {
	o := Outcome{Goal: g}
	of := r.Values(g.Of)
	if len(of) == 0 {
		return o
	}
	if g.Over == (Key{}) {
		o.Spread = spreadOf(of)
	} else {
		over := r.Values(g.Over)
		if len(over) == 0 || spreadOf(over).Median == 0 {
			return o
		}
		o.Spread = ratioOf(of, over)
	}
	o.Measured = true
	o.Failed = r.failed(g.Of) || r.failed(g.Over)
	o.Reached = !o.Failed && g.reached(o.Spread)
	return o
}

func (g Goal) reached(s Spread) bool {
	low, high := s.Median, s.Median
	if g.worst {
		low, high = s.Low, s.High
	}
	switch g.bound {
	case atLeast:
		return low >= g.limit
	case atMost:
		return high <= g.limit
	}
	return true
}

// noise is how much the medians of equal builds differ. Against the latest release, the goal is "no slower".
const noise = 0.1

// goals lists the rows of the table.
func goals(s Sizes) []Goal {
	var all []Goal
	ratio := func(name, workload, metric, of, over string, b bound, limit float64) {
		if metric == Rate {
			name += ", per second"
		}
		all = append(all, Goal{
			Name: name + ": " + of + " / " + over,
			Of:   Key{workload, of, metric}, Over: Key{workload, over, metric}, bound: b, limit: limit,
		})
	}
	value := func(name, workload, system, metric, unit string, b bound, limit float64, worst bool) {
		all = append(all, Goal{Name: name, Of: Key{workload, system, metric}, Unit: unit, bound: b, limit: limit, worst: worst})
	}
	// againstOther is a goal against another system, followed by the ratio that the baseline reaches.
	againstOther := func(name, workload, metric, role, other string, b bound, limit float64) {
		ratio(name, workload, metric, Lookupd+role, other, b, limit)
		ratio(name, workload, metric, Baseline+role, other, reported, 0)
	}

	small, large := LookupWorkload(s.Small, 128), LookupWorkload(s.Large, 128)
	single, busy := LookupWorkload(s.Small, 1), FleetWorkload(s.FleetNSQDs[0], BusyWrites)
	for _, role := range []string{Leader, Follower} {
		againstOther(single+", p50", single, P50, role, NSQ, atMost, 1.8)
		againstOther(small, small, Rate, role, NSQ, atLeast, 1.1)
		againstOther(busy, busy, Rate, role, NSQ, atLeast, 1.5)
	}
	ratio(small, small, Rate, Lookupd+Leader+Stale, NSQ, atLeast, 1.1)
	ratio(large, large, Rate, Lookupd+Leader, NSQ, atLeast, 40)
	ratio(large, large, Rate, Lookupd+Follower, NSQ, atLeast, 40)
	ratio(small, small, Rate, Lookupd, Etcd, reported, 0)
	ratio(large, large, Rate, Lookupd, Etcd, reported, 0)
	nodes, topics := ListWorkload("/nodes", s.Large), ListWorkload("/topics", s.Large)
	ratio(nodes, nodes, Rate, Lookupd+Leader, NSQ, atLeast, 20)
	ratio(nodes, nodes, Rate, Lookupd+Follower, NSQ, atLeast, 20)
	ratio(topics, topics, Rate, Lookupd+Leader, NSQ, reported, 0)

	for i, limit := range []float64{0.9, 1.4, 2} {
		quiet, writes := FleetWorkload(s.FleetNSQDs[i], Quiet), FleetWorkload(s.FleetNSQDs[i], Writes)
		ratio(quiet, quiet, Rate, Lookupd+Follower, NSQ, reported, 0)
		ratio(writes, writes, Rate, Lookupd+Follower, NSQ, atLeast, limit)
		ratio(writes, writes, Rate, Lookupd+Follower, Baseline+Follower, atLeast, 1-noise)
	}
	misses := FleetWorkload(s.FleetNSQDs[1], Misses)
	ratio(misses+", CPU", misses, CPU, Lookupd+Follower, NSQ, atMost, 1)

	one, many := RegisterWorkload(1), RegisterWorkload(64)
	for _, role := range []string{Leader, Follower} {
		againstOther(one, one, Rate, role, Etcd+role, atLeast, 1)
	}
	for _, w := range []string{RegisterWorkload(8), many, RegisterWorkload(256)} {
		againstOther(w, w, Rate, "", Etcd, atLeast, 1)
	}
	ratio(many+", CPU", many, CPU, Lookupd, Baseline, reported, 0)
	value(RepeatWorkload(64)+", log entries", RepeatWorkload(64), Lookupd, Entries, "entries", atMost, 0, true)
	ratio(RepeatWorkload(64), RepeatWorkload(64), Rate, Lookupd, NSQ, atLeast, 0.5)

	for _, window := range []string{Startup, StartupSlowDisks, StartupBlocked, StartupPublished, StartupDistant} {
		ratio(window, window, Milliseconds, Lookupd, NSQ3, atMost, 1.25)
		ratio(window, window, Milliseconds, Lookupd, Baseline, reported, 0)
	}
	ratio(Greeting, Greeting, Milliseconds, Lookupd, Baseline, atMost, 1+noise)
	ratio(Greeting, Greeting, Milliseconds, Lookupd, NSQ3, reported, 0)
	ratio(LongPoll, LongPoll, Milliseconds, Lookupd, Baseline, atMost, 1+noise)
	fleet := fmt.Sprintf("%s, %s with %d topics each", FleetRestart, NSQDsText(s.StormProducers), FleetTopics)
	for _, other := range []string{NSQ3, Baseline} {
		ratio(fleet+", start-up window, p50", FleetRestart, P50, Lookupd, other, reported, 0)
		ratio(fleet+", all are listed", FleetRestart, Seconds, Lookupd, other, reported, 0)
	}

	few, lots := ReturnWorkload(s.ReturnTopics, s.ReturnChannels), ReturnWorkload(s.ReturnMany, 1)
	ratio(few+", all topics are back", few, Seconds, Lookupd, NSQ3, reported, 0)
	ratio(lots+", all topics are back", lots, Seconds, Lookupd, NSQ3, atMost, 1.5)
	value(lots+", longest lookup", lots, Lookupd, Longest, "ms", atMost, 100, true)

	huge := RegistrationsText(s, s.Many)
	ratio("lookup p50", Huge, P50, huge+Leader, RegistrationsText(s, s.Few)+Leader, atMost, 1.2)
	value(huge+", resident, largest peer", Huge, "largest peer", MB, "MB", atMost, 400, true)
	value(huge+", restart to ready", Huge, "restart to ready", Seconds, "s", atMost, 5, true)
	idle := number(s.IdleSessions) + " " + Idle
	value(idle+", CPU, busiest peer", Idle, "busiest peer", Percent, "% of a core", atMost, 3, false)
	value(idle+", log entries", Idle, Lookupd, Entries, "entries", atMost, 0, true)
	idle = number(s.IdleNSQDs) + " " + IdleFleet + Repairs
	value(idle+", "+Requests, IdleFleet, Lookupd+Repairs, Requests, "requests", atMost, 0, true)
	value(idle+", log entries", IdleFleet, Lookupd+Repairs, Entries, "entries", atMost, 0, true)
	value(idle+", disk writes", IdleFleet, Lookupd+Repairs, BytesWritten, "bytes", atMost, 0, false)
	value(Kill+", median gap", Kill, Lookupd, Gap, "ms", atMost, 100, false)
	ratio(Kill+", median gap", Kill, Gap, Lookupd, Etcd, atMost, 0.1)
	value(Kill+", refused", Kill, Lookupd, Lost, "requests", atMost, 0, true)
	value(Freeze+", median gap", Freeze, Lookupd, Gap, "ms", atMost, 700, false)
	value(Freeze+", refused", Freeze, Lookupd, Lost, "requests", atMost, 0, true)
	for _, fault := range []string{Kill, Freeze} {
		ratio(fault+", median gap", fault, Gap, Lookupd, Baseline, atMost, 1+noise)
		ratio(fault+", median gap", fault, Gap, Lookupd5, Baseline5, atMost, 1+noise)
	}
	value(Stability, Stability, Lookupd, LeaderChanges, "elections", atMost, 0, true)
	ratio(Regression, Regression, Rate, Lookupd, Baseline, atLeast, 0.98)
	ratio(Fallback+", CPU", Fallback, CPU, NSQDsText(s.NSQDs), NSQDsText(s.NSQDs/10), atMost, 1.2)
	value(Isolated+", follower, p99", Isolated, Lookupd+Follower, P99, "us", atMost, 25_000, false)
	ratio(Isolated+", p50", Isolated, P50, Lookupd+Follower, Baseline+Follower, atMost, 1+noise)
	ratio(OneConnection, OneConnection, Rate, Lookupd+Follower, Baseline+Follower, atLeast, 1-noise)
	value(IdleCluster+", CPU of all three peers", IdleCluster, Lookupd, Percent, "% of a core", reported, 0, false)
	againstOther(IdleCluster+", CPU", IdleCluster, Percent, "", Etcd, atMost, 1)
	value(Memory+", largest peer", Memory, Lookupd, PeakAnonymous, "MB", reported, 0, false)
	againstOther(Memory, Memory, PeakAnonymous, "", NSQ, atMost, 2)
	value(Churn+", CPU of all three peers", Churn, Lookupd, Percent, "% of a core", reported, 0, false)
	value(Churn+", disk writes of all three peers", Churn, Lookupd, Written, "MB/s", reported, 0, false)
	ratio(Churn+", CPU", Churn, Percent, Lookupd, Baseline, atMost, 1+noise)
	ratio(Churn+", disk writes", Churn, Written, Lookupd, Baseline, atMost, 1+noise)

	largest := huge + ", " + Answers
	value(largest+", leader changes", Answers, Lookupd+Leader, LeaderChanges, "changes", atMost, 0, true)
	value(largest+", resident, leader", Answers, Lookupd+Leader, MB, "MB", reported, 0, false)
	crowd := fmt.Sprintf("%s consumers that poll and %s nsqds", number(s.Consumers), number(s.NSQDs))
	value(crowd+", polls that failed", Crowd, Polls, Lost, "polls", atMost, 0, true)
	value(crowd+", health checks that failed", Crowd, Operators, Lost, "checks", atMost, 0, true)
	value(crowd+", all nsqds there", Crowd, Starting, Seconds, "s", reported, 0, false)
	value(crowd+", CPU of all three peers", Crowd, Lookupd, Percent, "% of a core", reported, 0, false)
	value(crowd+", memory of a peer", Crowd, Lookupd, MB, "MB", reported, 0, false)
	againstOther(RollingCost+", CPU of a lookup", RollingCost, CPU, "", NSQ3, atMost, 0.5)
	for _, w := range []string{RollingTenth, RollingAll, RollingWatchers} {
		refusals := reported // Polls can overload the machine.
		if w == RollingWatchers {
			refusals = atMost
		}
		value(w+", lookups that failed", w, Lookupd, Lost, "lookups", refusals, 0, true)
		value(w+", watchers that failed", w, Watchers, Lost, "watchers", refusals, 0, true)
		value(w+", "+WrongLists, w, Watchers, WrongLists, "watchers", atMost, 0, true)
		value(w+", "+NoQuorum, w, Lookupd, NoQuorum, "responses", atMost, 0, true)
		value(w+", nsqds disconnected", w, Restarting, Disconnects, "connections", atMost, 0, true)
		value(w+", nsqds that failed to register", w, Restarting, Lost, "nsqds", atMost, 0, true)
		value(w+", until all peers serve normally", w, Lookupd, Recovery, "s", atMost, MaxRecovery.Seconds(), true)
		value(w+", elections", w, Lookupd, LeaderChanges, "elections", atMost, 0, true)
		if w != RollingWatchers {
			value(w+", polls, p99", w, Polls, P99, "us", reported, 0, false)
		}
		value(w+", from a stop to a watcher, p99", w, Watchers, P99, "us", reported, 0, false)
		value(w+", CPU, busiest peer", w, BusiestPeer, Percent, "% of a core", reported, 0, false)
		value(w+", peak memory of a peer", w, BusiestPeer, PeakResident, "MB", reported, 0, false)
	}

	for _, p := range []Probe{LookupProbe, RegisterProbe} {
		ratio(Flood+", "+string(p), Flood, p.Median(), Lookupd+Leader, Lookupd+Follower, atMost, 4)
	}
	for _, peer := range []string{Lookupd + Leader, Lookupd + Follower} {
		ratio(Flood+", "+string(ChannelsProbe), Flood, ChannelsProbe.Median(), peer, NSQ, atMost, 0.25)
		ratio(Flood, Flood, Rate, peer, NSQ, atLeast, 0.7)
		value(Flood+", elections: "+peer, Flood, peer, LeaderChanges, "elections", atMost, 0, true)
	}
	ratio(Flood, Flood, Rate, Lookupd+Leader, Baseline+Leader, reported, 0)
	value(Flood+", CPU of nsqlookupd", Flood, NSQ, Percent, "% of a core", reported, 0, false)
	failedChannels := ChannelsProbe.Failed()
	for _, w := range []string{FloodTotalLimit, FloodAddressLimit} {
		value(w+", "+failedChannels, w, Lookupd+PastLimit, failedChannels, "requests", atMost, 0, true)
		ratio(w, w, Rate, Lookupd+PastLimit, Lookupd+BelowLimit, atLeast, 0.8)
	}
	ratio(FloodLatency, FloodLatency, Rate, Lookupd+Follower, Baseline+Follower, atLeast, 1-noise)
	ratio(FloodStalled, FloodStalled, Rate, Lookupd+Stalled, Lookupd, atLeast, 1-noise)
	for _, peer := range []string{Lookupd + Leader, Lookupd + Follower} {
		name := FloodNoQuorum + ", " + failedChannels + ": " + peer
		value(name, FloodNoQuorum, peer, failedChannels, "requests", atMost, 0, true)
	}
	return all
}
