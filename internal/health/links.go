package health

import (
	"fmt"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
)

// checkLinks finds peers that cannot reach each other. A broken link between two followers has no other symptom until
// one of them becomes the leader.
func checkLinks(f Facts, report reportFunc) {
	for _, link := range brokenLinks(f.Status.Peers) {
		what := fmt.Sprintf("%s reaches %s, which does not reach it", link.to, link.from)
		if link.bothWays {
			what = fmt.Sprintf("%s and %s do not reach each other", link.from, link.to)
		}
		report(api.Finding{
			Subject: link.from, What: what, Impact: "if one of them becomes leader, the other stops receiving changes",
			Next: "look at firewalls, routes and -peer-advertise-address between the two",
		})
	}
	eachPeer(checkGossip)(f, report)
}

// checkGossip finds running members that p has lost in gossip. That has no other symptom until a peer joins or moves.
func checkGossip(_ Facts, p api.PeerStatus, report reportFunc) {
	var lost []string
	for _, c := range p.Contacts {
		if fromMillis(c.NoGossipMS) > maxNoGossip {
			lost = append(lost, c.ID.Name())
		}
	}
	if len(lost) > 0 {
		report(api.Finding{
			What:   fmt.Sprintf("%s reaches %s on the peer port, but not by gossip", p.Name, strings.Join(lost, ", ")),
			Impact: "some peers will not learn the address of a new or moved peer, which can cost the quorum",
			Next:   "give all peers the same -gossip-key-file, and open the gossip port between them for TCP and UDP",
		})
	}
}

func checkHTTPAddress(f Facts, p api.PeerStatus, report reportFunc) {
	if err := f.Unreachable[p.HTTPAddress]; err != nil {
		report(api.Finding{
			What: fmt.Sprintf("%s does not answer at %s: %v", p.Name, p.HTTPAddress, err),
			Impact: "an nsqd that can reach no other peer creates new topics without the existing channels, " +
				"which then miss messages",
			Next: "give it a -broadcast-address that resolves and is reachable from the nsqds",
		})
	}
}
