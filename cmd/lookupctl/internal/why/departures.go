package why

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

const registerAgain = "Add the peers' addresses to its -lookupd-tcp-address. If it has them, look at its log: " +
	"it tries to reconnect every 15 s"

// Departure is an nsqd that has left the registry without being drained, and so may hold messages.
type Departure struct {
	ID   registry.ProducerID
	At   int64               // At is when it left in Unix milliseconds, or 0 if that is unknown.
	Lost registry.LostTopics // Lost holds the selected topics of which it was the last nsqd.
}

// Departures returns the unplanned departures that may concern the selected topics. The registry forgets the topics
// of an nsqd that has left, except those of which it was the last.
func Departures(e Evidence) (all []Departure) {
	if e.Name.Topic != "" && e.Topic == nil {
		return nil
	}
	skip := map[registry.ProducerID]bool{"": true}
	add := func(d Departure) {
		if !skip[d.ID] {
			skip[d.ID], all = true, append(all, d)
		}
	}
	for _, n := range e.NSQDs {
		skip[n.ID] = true
	}
	for _, lost := range e.losses() {
		if lost.State == registry.IsGone {
			add(Departure{ID: lost.NSQD, At: lost.At, Lost: lost})
		}
	}
	for _, id := range health.MissingNSQDs(&e.Status) {
		add(Departure{ID: id})
	}
	if absence := e.absence(); absence != nil {
		skip[absence.NSQD] = true
	}
	unplanned := health.Departures(e.History, e.Away, e.Now)
	acknowledged := false // An acknowledgement covers only the departures before it.
	for _, c := range e.recentHistory() {
		switch acknowledged = acknowledged || c.Kind == registry.TopicAcknowledged; {
		case c.Kind != registry.NSQDRemoved:
		case acknowledged && e.Acknowledged[c.NSQD], !slices.Contains(unplanned, c):
			skip[c.NSQD] = true
		default:
			add(Departure{ID: c.NSQD, At: c.At})
		}
	}
	for _, n := range e.Away {
		if !n.Drained { // Its drain had not finished.
			add(Departure{ID: n.ID})
		}
	}
	return all
}

// DepartureIndexes returns the range of the log whose events show which of the nsqds that left had the selected topic.
// until is 0 if there is nothing to find out.
func (e Evidence) DepartureIndexes() (since, until uint64) {
	// An nsqd leaves with its last session, but can lose a topic with an earlier one.
	const margin = time.Minute
	if e.Name.Topic == "" || e.Topic == nil {
		return 0, 0
	}
	unnamed, _ := health.UnnamedDepartures(e.History, e.Now)
	inDoubt := map[registry.ProducerID]bool{"": unnamed > 0}
	for _, d := range Departures(e) {
		inDoubt[d.ID] = d.Lost.Topics == 0
	}
	start := e.Now.UnixMilli()
	var older []api.PastChange
	for i, c := range e.recentHistory() {
		if c.Kind == registry.NSQDRemoved && inDoubt[c.NSQD] {
			until, start, older = max(until, c.Index), min(start, c.Began-margin.Milliseconds()), e.History[i:]
		}
	}
	if i := slices.IndexFunc(older, func(c api.PastChange) bool { return c.At < start }); i >= 0 {
		since = older[i].Index
	}
	return since, until
}

// mayHaveHadTopic reports whether one of the matching nsqds may have left with the selected topic. After a deletion or
// a tombstone, an nsqd can leave with the topic and cause no event of it.
func (e Evidence) mayHaveHadTopic(matches func(registry.ProducerID) bool) bool {
	return e.HadTopic == nil || slices.ContainsFunc(slices.Collect(maps.Keys(e.HadTopic)), matches) ||
		slices.ContainsFunc(e.History, func(c api.PastChange) bool {
			return c.Topic == e.Name.Topic &&
				(c.Kind == registry.TopicDeleted || c.Kind == registry.Tombstoned && matches(c.NSQD))
		})
}

// isUnrelated reports whether an nsqd is known to have stopped without the selected topic.
func (e Evidence) isUnrelated(d Departure) bool {
	return d.At != 0 && d.Lost.Topics == 0 && !e.Running[d.ID] &&
		!e.mayHaveHadTopic(func(id registry.ProducerID) bool { return id == d.ID })
}

func (e Evidence) recentHistory() []api.PastChange { return health.RecentHistory(e.History, e.Now) }

func (e Evidence) departureProblems(departures []Departure) []Problem {
	var found []Problem
	for _, d := range departures {
		p := Problem{Level: api.LevelWarn, NSQDs: []registry.ProducerID{d.ID}}
		switch {
		case e.Running[d.ID] || slices.Contains(health.MissingNSQDs(&e.Status), d.ID):
			p.Cause, p.Next = CauseNSQDUnregistered, registerAgain
			p.What = fmt.Sprintf("%s runs, but is registered at no peer under this address. "+
				"Unless it now announces another, consumers do not find it", d.ID)
		case d.Lost.Topics > 0:
			p.Cause, p.Command = CauseNSQDGone, e.acknowledge(d.ID)
			p.What = fmt.Sprintf("%s: the last one, %s, left at %s", findNoNSQD(d.Lost), d.ID, e.ago(d.At))
			p.Next = "Start it again. If it is gone for good, publish to another nsqd, or acknowledge the loss"
		default:
			p.Cause, p.Level = CauseNSQDLeft, api.LevelUnknown
			p.What = fmt.Sprintf("%s left at %s, without being drained. Messages may wait on its disk",
				d.ID, e.ago(d.At))
			p.Next = "Start it again, unless you know that it was empty"
		}
		found = append(found, p)
	}
	found = mergeByCause(found, 0)
	isGone := func(id registry.ProducerID) bool { return !hasNSQD(e.NSQDs, id) }
	count, at := health.UnnamedDepartures(e.History, e.Now)
	if count > 0 && (e.Name.Topic == "" || e.Topic != nil && e.absence() == nil && e.mayHaveHadTopic(isGone)) {
		found = append(found, Problem{
			Cause: CauseNSQDLeft, Level: api.LevelUnknown,
			What: fmt.Sprintf("Several nsqds left at %s, and the cluster is still %d short. Messages may wait on them",
				e.ago(at), count),
			Next:    "Start those that are missing from this list, unless you know that they were empty",
			Command: text.Command[string]("nsqd list"),
		})
	}
	return found
}
