package health

import (
	"fmt"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

func checkLostTopics(f Facts, report reportFunc) {
	named := 0
	for _, lost := range f.Status.Lost {
		named += lost.Topics
		finding := api.Finding{Subject: string(lost.NSQD), Impact: "consumers find no nsqd, and get no messages"}
		which := "topic " + lost.First[0]
		if lost.Topics > 1 {
			which = fmt.Sprintf("%d topics, such as %s,", lost.Topics, lost.First[0])
		}
		finding.SinceMS = sinceMS(lost.At, f.Now)
		acknowledge := "acknowledge the loss (lookupctl topic ack --nsqd=" + text.Quote(string(lost.NSQD)) +
			"). For one topic, see"
		var state string
		switch gone := lost.State == registry.IsGone; {
		case gone && lost.Connected:
			state = "is connected but has not registered it again"
			finding.Next = "check its -data-path. If the data are gone for good, publish again or " + acknowledge
		case gone && locksOutNSQDs(&f.Status):
			state = "is not connected"
			finding.Next = "see whether it is among the hosts that lookupd refuses. If it is retired, " + acknowledge
		case gone && slices.Contains(MissingNSQDs(&f.Status), lost.NSQD):
			state = "runs but is not connected"
			finding.Next = "check its -lookupd-tcp-address and its network. For one topic, see"
		case gone:
			state = "has left"
			finding.Next = "start it again. If it is retired, " + acknowledge
		case lost.State == registry.IsDrained:
			state = "is drained"
			finding.Next = "publish to another nsqd, use this one again (" +
				text.Command("nsqd undrain", lost.NSQD) + "), or " + acknowledge
		case lost.State == registry.IsTombstoned:
			state = "is tombstoned"
			finding.Next = "wait until the tombstone ends by itself. For one topic, see"
		default:
			state = "is silent"
			finding.Next = "look at its host and its network. For one topic, see"
		}
		finding.What = fmt.Sprintf("the last nsqd of %s was %s, which %s", which, lost.NSQD, state)
		finding.Command = text.Command("why", lost.First[0])
		report(finding)
	}
	if rest := f.Status.LostTopics - named; rest > 0 {
		report(api.Finding{What: "and " + text.Plural(rest, "more topic") + ", of other nsqds"})
	}
	checkUnlistedTopics(f, report)
}
