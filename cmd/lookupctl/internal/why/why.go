// Package why draws conclusions from what lookupctl has observed from its own host: the diagnosis of 'lookupctl why',
// and the rules of 'lookupctl check' that need a probe. Package diagnose collects the evidence.
//
// As in package health, all functions are pure, and no program may parse the sentences. No server runs this code.
package why

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// Evidence is the input of Diagnose.
type Evidence struct {
	Name     registry.Name // Name selects a topic or one of its channels. The zero value selects all topics.
	Network  string        // Network is the consumers' network, or "" for that of the host that collected this.
	Interval time.Duration // Interval is the time between the two samples of each nsqd.
	Now      time.Time

	Status   api.Status
	Check    api.Check
	NoQuorum bool             // NoQuorum is true if the registry could only be read as stale data.
	Topic    *api.TopicState  // Topic is the selected topic, or nil if the registry has none.
	Similar  string           // Similar is an existing topic whose name resembles that of the selected one.
	Strays   []Stray          // Strays lists the topics that may be publishers' misspellings of the selected ones.
	Networks []string         // Networks lists the networks in which one of the selected nsqds has another address.
	History  []api.PastChange // History holds the changes that the registry remembers, newest first.

	// NoRegistry is true if the registry could not even be read as stale data. Only Status and Check are valid then.
	NoRegistry bool
	// HistoryCutAt is the time in Unix milliseconds before which changes have been evicted from History, or 0.
	HistoryCutAt int64
	ReadFailures []ReadFailure

	NSQDs   []NSQD // NSQDs holds all registered nsqds, with or without the selected topic.
	Away    []registry.AwayNSQD
	Running map[registry.ProducerID]bool // Running marks the Departures that still respond to consumers.
	// Acknowledged marks the nsqds that were the last of a topic whose loss an operator has acknowledged.
	Acknowledged map[registry.ProducerID]bool
	// HadTopic marks the nsqds that the selected topic's events within DepartureIndexes name. It is nil if unknown.
	HadTopic map[registry.ProducerID]bool

	ClientEvidence
}

// Stray is a topic that has nsqds but no channel, and nearly the name of a topic with channels.
type Stray struct{ Topic, Resembles string }

// Diagnosis is the result of Diagnose, and the JSON output of 'lookupctl why'.
type Diagnosis struct {
	Verdict  string          `json:"verdict"` // Verdict states the worst findings and what to do about them.
	Level    api.Level       `json:"level"`   // Level and Cause are those of the first finding, if there is one.
	Cause    Cause           `json:"cause"`
	Findings []Problem       `json:"findings"` // Findings is sorted with the worst first.
	NSQDs    []DiagnosedNSQD `json:"nsqds"`

	// Observations holds facts that are normal in some setups and the incident in others. They do not affect Level.
	Observations []string `json:"observations"`

	IntervalMS int64         `json:"interval_ms"` // IntervalMS is the time that the counts of Channels cover.
	Channels   []ChannelFlow `json:"channels"`
}

// Problem is one broken step on the path of a message.
type Problem struct {
	Cause   Cause                 `json:"cause"`
	Level   api.Level             `json:"level"`
	Topic   string                `json:"topic,omitempty"`
	Channel string                `json:"channel,omitempty"`
	NSQDs   []registry.ProducerID `json:"nsqds,omitempty"`
	Waiting int64                 `json:"waiting"` // Waiting counts the messages that are known to be held up.
	What    string                `json:"what"`
	Next    string                `json:"next"`              // Next tells the operator what to do.
	Command string                `json:"command,omitempty"` // Command is a shell command to which Next refers.

	// IsLowerBound is true if Waiting lacks messages that an nsqd has not counted since a crash.
	IsLowerBound bool `json:"lower_bound,omitempty"`
}

func (p Problem) waiting() nsqstats.Count {
	return nsqstats.Count{N: p.Waiting, IsLowerBound: p.IsLowerBound}
}

func (p *Problem) addWaiting(more nsqstats.Count) {
	p.Waiting, p.IsLowerBound = p.Waiting+more.N, p.IsLowerBound || more.IsLowerBound
}

// advice returns Next with its command.
func (p Problem) advice() string {
	if p.Command == "" {
		return p.Next
	}
	return p.Next + ": " + p.Command
}

// DiagnosedNSQD summarizes one nsqd.
type DiagnosedNSQD struct {
	ID        registry.ProducerID `json:"id"`
	Lookups   string              `json:"lookups"` // whether lookups return it, or why not
	Unread    int64               `json:"unread"`
	Consumers int                 `json:"consumers"`
	Error     string              `json:"error,omitempty"`
	Measured  bool                `json:"measured"`        // false if Unread and Consumers are unknown
	Cause     Cause               `json:"cause,omitempty"` // the cause of the worst finding that names this nsqd

	// IsLowerBound is true if Unread lacks messages that the nsqd has not counted since a crash.
	IsLowerBound bool `json:"lower_bound,omitempty"`
}

// maxExplained is the number of findings that a verdict explains, so that it fits on one screen.
const maxExplained = 3

// Diagnose follows the path of a message through the cluster, each nsqd and each channel, and reports every step that
// is broken. A step that it could not observe is a finding too, of level unknown.
//
// A finding is critical only if no healthy setup looks the same for a few seconds. A pause, a deploy and a batch
// consumer all leave messages waiting, so waiting messages alone are at most a warning. No advice deletes messages.
func Diagnose(e Evidence) Diagnosis {
	nsqds := slices.DeleteFunc(slices.Clone(e.NSQDs), func(n NSQD) bool { return !e.concerns(n) })
	departures := slices.DeleteFunc(Departures(e), e.isUnrelated)
	measured := measure(nsqds, e.Name.Channel, e.Interval)
	traced := tracePaths(e, nsqds, measured)
	findings := slices.Concat(
		e.clusterProblems(nsqds), e.departureProblems(departures), e.nsqdProblems(nsqds), e.pauseProblems(),
		e.lossProblems(), e.topicProblems(nsqds), traced.problems())
	findings = append(findings, e.clientProblems(findings)...)
	slices.SortStableFunc(findings, compareProblems)

	d := Diagnosis{Level: api.LevelOK, Cause: CauseNone, Findings: append([]Problem{}, findings...)}
	d.NSQDs = e.summarize(nsqds, departures, findings)
	d.IntervalMS, d.Channels = e.Interval.Milliseconds(), measured.flows(findings)
	d.Observations = append([]string{}, e.observe(nsqds, traced, findings)...)
	switch retired := e.retirement(nsqds); {
	case len(findings) > 0:
		d.Level, d.Cause, d.Verdict = findings[0].Level, findings[0].Cause, d.Explain(maxExplained)
	case retired != "":
		d.Cause, d.Verdict = CauseTopicRetired, strings.Join(append([]string{retired}, d.Observations...), "\n")
	default:
		d.Verdict = e.verdictWithoutFindings(measured, d.Observations)
	}
	return d
}

// blindSpots ends a verdict without findings. Messages that flow do not prove that all of them do.
const blindSpots = "If messages are missing, compare the table with what you expect.\n" +
	"This command cannot see earlier losses, publishes that fail or go to an unknown nsqd, or who should be consuming."

// verdictWithoutFindings says what was seen, since only the operator knows what is normal.
func (e Evidence) verdictWithoutFindings(all measurements, observations []string) string {
	var before, after []string
	switch flowing := all.where(func(m *measurement) bool { return m.Published > 0 && m.Finished > 0 }); {
	case len(e.NSQDs) == 0:
		before = []string{"There is nothing to examine: " + noNSQDConnected + ".", "  -> " + connectNSQDs}
	case len(all) == 0:
		before = []string{"There is nothing to examine: no nsqd in use has a channel."}
	case len(all) == 1 && len(flowing) == 1:
		before = []string{"Messages were published and finished in " + flowing[0].Subject() + "."}
	case len(flowing) > 0:
		before = []string{
			fmt.Sprintf("Messages were published and finished in %d of %d channels.", len(flowing), len(all)),
		}
	}
	if len(all) > 0 && len(observations) > 0 {
		after = []string{fmt.Sprintf("No fault is proven by these %v. %s", e.Interval, blindSpots)}
	} else if len(all) > 0 {
		after = []string{fmt.Sprintf("No fault showed in these %v. %s", e.Interval, blindSpots)}
	}
	return strings.Join(slices.Concat(before, observations, after), "\n")
}

// compareProblems puts the worst problem first. At one level, a fault of the cluster or of an nsqd precedes those of
// channels, which it may have caused, and so does a client whose lookups fail.
func compareProblems(a, b Problem) int {
	if c := api.CompareLevels(b.Level, a.Level); c != 0 {
		return c
	}
	if a.Cause.isUpstream() || b.Cause.isUpstream() {
		return compareCauses(a.Cause, b.Cause)
	}
	if aFails, bFails := a.Cause.isFailedLookup(), b.Cause.isFailedLookup(); aFails != bFails {
		if aFails {
			return -1
		}
		return 1
	}
	return cmp.Or(cmp.Compare(b.Waiting, a.Waiting), compareCauses(a.Cause, b.Cause),
		cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel))
}

// Explain states the worst findings and the first observations, up to a limit for each, and counts the rest. It prefers
// findings with different causes, and always states the worst one about an nsqd or the cluster, so that many channels
// with one problem do not hide another.
func (d Diagnosis) Explain(limit int) string {
	var firsts, repeats []int
	seen := map[Cause]bool{}
	for i, p := range d.Findings {
		if seen[p.Cause] {
			repeats = append(repeats, i)
		} else {
			seen[p.Cause], firsts = true, append(firsts, i)
		}
	}
	stated := map[int]bool{slices.IndexFunc(d.Findings, func(p Problem) bool { return p.Cause.isUpstream() }): true}
	for _, i := range slices.Concat(firsts, repeats)[:min(limit, len(d.Findings))] {
		stated[i] = true
	}
	var lines, rest []string
	omitted := map[Cause]int{}
	for i, p := range d.Findings {
		if stated[i] {
			lines = append(lines, p.What+".", "  -> "+p.advice())
		} else {
			omitted[p.Cause]++
		}
	}
	for _, cause := range Causes {
		if omitted[cause] > 0 {
			rest = append(rest, fmt.Sprintf("%d %s", omitted[cause], cause))
		}
	}
	lines = append(lines, d.Observations[:min(len(d.Observations), limit)]...)
	if more := len(d.Observations) - limit; more > 0 {
		rest = append(rest, text.Plural(more, "observation"))
	}
	if len(rest) > 0 {
		lines = append(lines, fmt.Sprintf("More findings: %s. -o wide shows all.", text.List(rest)))
	}
	return strings.Join(lines, "\n")
}

// summarize returns a row for each nsqd. Those with the worst findings come first.
func (e Evidence) summarize(nsqds []NSQD, departures []Departure, findings []Problem) []DiagnosedNSQD {
	rows := []DiagnosedNSQD{}
	for _, n := range nsqds {
		row := DiagnosedNSQD{ID: n.ID, Lookups: string(n.State), Measured: n.HTTPErr == nil}
		if e.Name.Topic != "" && n.State == registry.IsFound {
			row.Lookups = cmp.Or(string(n.Topics[e.Name.Topic]), "unregistered")
		}
		if n.Draining && n.State != registry.IsDrained {
			row.Lookups += ", draining"
		}
		if err := cmp.Or(n.HTTPErr, n.TCPErr); err != nil {
			row.Error = err.Error()
		}
		unread := n.Last.Backlog(e.Name.Channel)
		row.Unread, row.IsLowerBound = unread.N, unread.IsLowerBound
		for _, c := range n.Last.Channels(e.Name.Channel) {
			row.Consumers += len(c.Clients)
		}
		rows = append(rows, row)
	}
	for _, d := range departures {
		row := DiagnosedNSQD{ID: d.ID, Lookups: "left"}
		if d.At != 0 {
			row.Lookups += " " + e.ago(d.At)
		}
		rows = append(rows, row)
	}
	rank := map[registry.ProducerID]int{} // An nsqd without findings has rank 0.
	for i, p := range slices.Backward(findings) {
		for _, id := range p.NSQDs {
			rank[id] = len(findings) - i
		}
	}
	for i, row := range rows {
		if rank[row.ID] > 0 {
			rows[i].Cause = findings[len(findings)-rank[row.ID]].Cause
		}
	}
	slices.SortStableFunc(rows, func(a, b DiagnosedNSQD) int { return cmp.Compare(rank[b.ID], rank[a.ID]) })
	return rows
}

func (e Evidence) ago(unixMilli int64) string {
	if unixMilli == 0 {
		return "an unknown time"
	}
	at := time.UnixMilli(unixMilli).In(e.Now.Location())
	if at.After(e.Now) { // The clocks differ, or one has been set back, so the age is unknown.
		return at.Format(time.DateTime)
	}
	return fmt.Sprintf("%s, %v ago", at.Format(time.DateTime), e.Now.Sub(at).Round(time.Second))
}

// messagesWait returns "1 message waits", "2 messages wait" or "at least 2 messages wait".
func messagesWait(count nsqstats.Count) string {
	if count.N == 1 {
		return count.Messages() + " waits"
	}
	return count.Messages() + " wait"
}
