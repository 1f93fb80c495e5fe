package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

// checkUnlistedTopics reports the topics that were deleted in lookupd while connected nsqds still have them. It ignores
// recent deletions, because nsqadmin deletes a topic in lookupd first and then on the nsqds.
func checkUnlistedTopics(f Facts, report reportFunc) {
	const impact = "lookups omit the nsqds, so new consumers get no messages from them"
	topics, total := map[string]api.UnlistedTopic{}, 0
	for _, p := range f.Status.Peers {
		// Most nsqds are connected to every peer, so the numbers of the peers do not add up.
		for _, u := range p.Unlisted {
			if !u.Recent && u.NSQDs > topics[u.Topic].NSQDs {
				topics[u.Topic] = u
			}
		}
		if !slices.ContainsFunc(p.Unlisted, func(u api.UnlistedTopic) bool { return u.Recent }) {
			total = max(total, p.UnlistedTopics) // Otherwise the topics beyond the list are recent too.
		}
	}
	named := slices.SortedFunc(maps.Values(topics), func(a, b api.UnlistedTopic) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	named = named[:min(len(named), text.MaxListed)]
	for _, u := range named {
		finding := api.Finding{
			What: fmt.Sprintf("topic %s was deleted in lookupd, but is still on at least %s, such as %s",
				u.Topic, text.Plural(u.NSQDs, "nsqd"), u.First),
			Impact: impact, SinceMS: &u.AgeMS,
		}
		if u.Relisted {
			finding.Next = "wait up to 30 s: the deletion is being undone"
		} else {
			finding.Next = "if that was intended, delete it again with --everywhere, which deletes its messages too. " +
				"Otherwise undo the deletion"
			finding.Command = text.Command("topic create", u.Topic)
		}
		report(finding)
	}
	if rest := max(total, len(topics)) - len(named); rest > 0 {
		report(api.Finding{
			What:   "nsqds still have at least " + text.Plural(rest, "more deleted topic"),
			Impact: impact, Next: "to undo many deletions at once, restore a backup",
		})
	}
}
