package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

func checkSharedAddresses(f Facts, report reportFunc) {
	shared := map[registry.ProducerID]api.SharedAddress{} // Several peers may report the same nsqd.
	for _, p := range f.Status.Peers {
		for _, s := range p.Shared {
			shared[s.Producer] = s
		}
	}
	for _, id := range slices.Sorted(maps.Keys(shared)) {
		report(api.Finding{
			Subject: string(id),
			What:    fmt.Sprintf("address %s is used by two nsqds: %s and %s", id, shared[id].First, shared[id].Second),
			Impact:  "consumers reach only one of them",
			Next:    "give each nsqd a -broadcast-address, or a port, of its own",
		})
	}
}

func checkLoopback(f Facts, report reportFunc) {
	for i, id := range f.Loopback {
		if i == text.MaxListed {
			report(api.Finding{What: fmt.Sprintf("and %d more", len(f.Loopback)-i)})
			return
		}
		report(api.Finding{
			Subject: string(id), What: string(id) + " is a loopback address, but an nsqd on another host advertises it",
			Impact: "consumers dial their own host", Next: "give that nsqd a -broadcast-address",
		})
	}
}

// checkChannels reports nsqds that do not fetch channels. That is a cause of the gaps that checkGaps reports, and it
// remains when a gap has closed.
func checkChannels(f Facts, report reportFunc) {
	missed := map[registry.ProducerID][]string{}
	for _, p := range f.Status.Peers {
		for _, id := range p.WithoutChannels {
			missed[id] = append(missed[id], fmt.Sprintf("%s (%s)", p.Name, p.HTTPAddress))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(missed)) {
		finding := api.Finding{
			Subject: string(id),
			What: fmt.Sprintf("%s created a topic, but did not ask %s for its channels",
				id, strings.Join(missed[id], ", ")),
			Impact: "if no other peer tells it the channels, they miss the topic's first messages",
			Next:   "let it reach these addresses: look at firewalls, DNS and -broadcast-address",
		}
		if expectsRepair(&f.Status, id) {
			finding.Impact = "if no other peer tells it the channels, consumers find its new topics only after a repair"
		} else if len(missed[id]) == len(f.Status.Peers) {
			finding.Level, finding.Impact = api.LevelCrit, "existing channels miss the first messages of its new topics"
		}
		report(finding)
	}
}

func checkDrained(f Facts, report reportFunc) {
	for _, id := range f.Drained {
		report(api.Finding{
			Subject: string(id), What: string(id) + " is drained, but still connected",
			Impact: "lookups leave it out: nobody new reads what is published to it",
			Next: "stop it once you have moved its publishers and 'lookupctl nsqd drain --wait' says that you can, " +
				"or use it again",
			Command: text.Command("nsqd undrain", id),
		})
	}
}

// MissingNSQDs returns the nsqds that a peer has found running after they left the registry, once for each such peer.
func MissingNSQDs(s *api.Status) (ids []registry.ProducerID) {
	for _, p := range s.Peers {
		ids = append(ids, p.Missing...)
	}
	return ids
}

func checkMissingNSQDs(f Facts, report reportFunc) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(MissingNSQDs(&f.Status)))) {
		report(api.Finding{
			Subject: string(id), What: string(id) + " runs, but is registered at no peer any more",
			Impact: "consumers do not find it, and its messages wait",
			Next: "add the addresses of the peers to its configuration, and restart it. " +
				"During a migration, keep those of the nsqlookupds; after a rollback, stop lookupd instead",
		})
	}
}
