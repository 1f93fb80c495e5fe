package why

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/text"
)

// ReadFailure is a part of the evidence that could not be read, and without which the diagnosis continues.
type ReadFailure struct {
	What string
	Err  error
}

// describeReadFailures returns one observation that lists all missing evidence that no finding covers.
func (e Evidence) describeReadFailures() []string {
	var lines, unsampled, unchecked []string
	for _, f := range e.ReadFailures {
		lines = append(lines, fmt.Sprintf("Could not read %s: %s.", f.What,
			strings.TrimSuffix(strings.ReplaceAll(f.Err.Error(), "\n", "; "), ".")))
	}
	for _, n := range e.NSQDs {
		if n.HTTPErr != nil && !e.concerns(n) {
			unsampled = append(unsampled, string(n.ID))
		}
	}
	lines = append(lines, mention(unsampled, "Could not read the statistics of %s, where topic %s is not registered.",
		e.Name.Topic)...)
	for _, f := range e.Check.Findings {
		if f.Level == api.LevelUnknown && (clusterCauses[f.Rule] != "" || nsqdCauses[f.Rule] != "") {
			unchecked = append(unchecked, f.Rule)
		}
	}
	if len(unchecked) > 0 && !e.NoQuorum {
		lines = append(lines, "These rules of 'lookupctl check' have no result: "+
			text.List(slices.Compact(unchecked))+".")
	}
	if e.Status.RefusalsIncomplete && !e.NoQuorum {
		lines = append(lines, "Not every peer has reported all clients that it refuses.")
	}
	if e.HistoryCutAt != 0 && e.HistoryCutAt > e.Now.Add(-health.DepartureWindow).UnixMilli() {
		lines = append(lines, "The history lacks the nsqds that left before "+e.ago(e.HistoryCutAt)+".")
	}
	if len(lines) == 0 {
		return nil
	}
	return []string{strings.Join(lines, "\n")}
}
