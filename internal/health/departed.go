package health

import (
	"fmt"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// RuleDeparted is the name of the rule about nsqds that have left without a drain.
const RuleDeparted = "departed"

// checkDeparted names the same nsqds as Why, the latest first. A crash looks like the routine exit of an autoscaled
// nsqd, so the finding is only a note. It has no subject, which would make a Prometheus series of every such nsqd.
func checkDeparted(f Facts, report reportFunc) {
	e := Evidence{History: f.History, Away: f.Away, Now: f.Now}
	for _, id := range f.Registered {
		e.NSQDs = append(e.NSQDs, NSQD{ID: id})
	}
	var named []string
	for _, d := range Departures(e) {
		if d.At != 0 { // Otherwise only an old drain mark is left of it.
			age := max(0, f.Now.Sub(time.UnixMilli(d.At))).Round(time.Second)
			named = append(named, fmt.Sprintf("%s (%v ago)", d.ID, age))
		}
	}
	unnamed, _ := e.unnamedDepartures()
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
