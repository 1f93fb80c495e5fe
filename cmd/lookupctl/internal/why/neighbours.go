package why

import (
	"fmt"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

// If two nsqds announce one HTTP address, the peers write to neither of them there: that only one responds is also how
// a load balancer with a standby looks. This file names the nsqd that does not respond, which is wrong in both cases.

// mistakenNeighbours returns, for each nsqd, the others that announce its HTTP address, where it responds for them.
func (p Probe) mistakenNeighbours() map[registry.ProducerID][]string {
	announced := map[registry.ProducerID]string{}
	for _, producer := range p.Producers {
		announced[producer.ID] = producer.HTTPAddress()
	}
	neighbours := map[registry.ProducerID][]string{}
	for _, n := range p.NSQDs {
		address, isRegistered := announced[n.Responder]
		if isRegistered && n.Responder != n.ID && address == announced[n.ID] {
			neighbours[n.Responder] = append(neighbours[n.Responder], string(n.ID))
		}
	}
	return neighbours
}

// adviseOnNeighbours says how an nsqd gets its HTTP address for itself again.
func adviseOnNeighbours(owner registry.ProducerID, neighbours []string) string {
	return fmt.Sprintf("correct the -broadcast-http-port or -broadcast-address of %s: lookupd neither repairs nor "+
		"drains %s at an address that another nsqd announces. If that is a load balancer's, correct all its nsqds",
		text.List(neighbours), owner)
}

// blameNeighbours changes the findings that ask to correct an nsqd whose address a neighbour announces by mistake.
func (p Probe) blameNeighbours(check api.Check) {
	neighbours := p.mistakenNeighbours()
	for i, f := range check.Findings {
		id := registry.ProducerID(f.Subject)
		if len(neighbours[id]) == 0 || !health.HasSharedAddress(&p.Status, id) {
			continue
		}
		advice := adviseOnNeighbours(id, neighbours[id])
		switch {
		case f.Rule == "coverage":
			check.Findings[i].Next = advice
		case f.ManualSteps != "":
			check.Findings[i].Next = fmt.Sprintf("%s. Or, at an address that leads to %s alone, %s",
				advice, f.Subject, f.ManualSteps)
		}
	}
}
