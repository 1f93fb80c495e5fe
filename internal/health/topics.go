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
		switch gone := lost.State == registry.IsGone; {
		case gone && lost.Connected:
			finding.What = fmt.Sprintf("%s had only the nsqd %s, which is connected but has not registered it again",
				which, lost.NSQD)
			finding.Next = "check its -data-path. If the data are gone for good, publish again or " + acknowledge
		case gone && slices.Contains(MissingNSQDs(&f.Status), lost.NSQD):
			finding.What = fmt.Sprintf("%s had only the nsqd %s, which runs but is not connected", which, lost.NSQD)
			finding.Next = "check its -lookupd-tcp-address and its network. For one topic, see"
		case gone:
			finding.What = fmt.Sprintf("%s had only the nsqd %s, which has left", which, lost.NSQD)
			finding.Next = "start it again. If it is retired, " + acknowledge
		case lost.State == registry.IsDrained:
			finding.What = fmt.Sprintf("%s had only the nsqd %s, which is drained", which, lost.NSQD)
			finding.Next = "publish to another nsqd, use this one again (" +
				text.Command("nsqd undrain", lost.NSQD) + "), or " + acknowledge
		case lost.State == registry.IsTombstoned:
			finding.What = fmt.Sprintf("%s had only the nsqd %s, which is tombstoned", which, lost.NSQD)
			finding.Next = "wait until the tombstone ends by itself. For one topic, see"
		default:
			finding.What = fmt.Sprintf("%s had only the nsqd %s, which is silent", which, lost.NSQD)
			finding.Next = "look at its host and its network. For one topic, see"
		}
		finding.Command = text.Command("why", lost.First[0])
		report(finding)
	}
	if rest := f.Status.LostTopics - named; rest > 0 {
		report(api.Finding{What: "and " + text.Plural(rest, "more topic") + ", of other nsqds"})
	}
	checkUnlistedTopics(f, report)
}
