package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// RuleDeparted is the name of the rule about nsqds that have left without a drain.
const RuleDeparted = "departed"

// DepartureWindow is how long an nsqd is reported after it has left, unless it was the last of a topic.
const DepartureWindow = time.Hour

// checkDeparted names the departures, the latest first. A crash looks like the routine exit of an autoscaled nsqd, so
// the finding is only a note. It has no subject, which would make a Prometheus series of every such nsqd.
func checkDeparted(f Facts, report reportFunc) {
	var named []string
	for _, d := range Departures(f.History, f.Away, f.Now) {
		if !slices.Contains(f.Registered, d.NSQD) {
			age := max(0, f.Now.Sub(time.UnixMilli(d.At))).Round(time.Second)
			named = append(named, fmt.Sprintf("%s (%v ago)", d.NSQD, age))
		}
	}
	unnamed, _ := UnnamedDepartures(f.History, f.Now)
	count := len(named) + unnamed
	if count == 0 {
		return
	}
	what := text.Plural(count, "nsqd") + " left recently without a drain"
	if named = named[:min(len(named), text.MaxListed)]; len(named) == count {
		what += ": " + text.List(named)
	} else if len(named) > 0 {
		what += ", such as " + text.List(named)
	}
	report(api.Finding{
		Level: api.LevelOK, What: what, Impact: "messages may wait on the disk of such an nsqd",
		Next: "unless you know that it was empty, make sure that it runs and reaches the peers",
	})
}

// Departures returns the latest removal of each nsqd that has recently left without a finished drain, even if it has
// returned since. The history and the result have the newest change first.
func Departures(history []api.PastChange, away []registry.AwayNSQD, now time.Time) (unplanned []api.PastChange) {
	skip := map[registry.ProducerID]bool{"": true}
	for _, n := range away {
		skip[n.ID] = skip[n.ID] || n.Drained
	}
	for i, c := range RecentHistory(history, now) {
		if c.Kind == registry.NSQDRemoved && !skip[c.NSQD] {
			if skip[c.NSQD] = true; !WasDrained(c.NSQD, history[i:]) {
				unplanned = append(unplanned, c)
			}
		}
	}
	return unplanned
}

// UnnamedDepartures counts the nsqds that left together and have not been replaced. The history merges such changes
// into one entry without names, so only the numbers of arrivals, drains and departures can be compared.
func UnnamedDepartures(history []api.PastChange, now time.Time) (count int, at int64) {
	drained := 0
	for _, c := range slices.Backward(RecentHistory(history, now)) {
		switch {
		case c.Kind == registry.NSQDDrained:
			drained += c.Count
		case c.Kind == registry.NSQDRemoved && c.NSQD == "":
			count, drained, at = count+max(0, c.Count-drained), max(0, drained-c.Count), c.At
		case c.Kind == registry.NSQDRemoved:
			drained = max(0, drained-1)
		case c.Kind == registry.NSQDAdded:
			count = max(0, count-c.Count)
		}
	}
	return count, at
}

// RecentHistory returns the changes within DepartureWindow.
func RecentHistory(history []api.PastChange, now time.Time) []api.PastChange {
	earliest := now.Add(-DepartureWindow).UnixMilli()
	if i := slices.IndexFunc(history, func(c api.PastChange) bool { return c.At < earliest }); i >= 0 {
		return history[:i]
	}
	return history
}

// WasDrained reports whether the latest change to an nsqd's drain mark in a history was the end of a drain.
func WasDrained(id registry.ProducerID, history []api.PastChange) bool {
	marks := []registry.EventKind{registry.NSQDDraining, registry.NSQDDrained, registry.NSQDUndrained}
	i := slices.IndexFunc(history, func(c api.PastChange) bool {
		return c.NSQD == id && slices.Contains(marks, c.Kind)
	})
	return i >= 0 && history[i].Kind == registry.NSQDDrained
}
