package status

import (
	"cmp"
	"encoding/json"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// details is the JSON document in a status response. TimeMS is the sender's clock in Unix milliseconds. It is 0 if the
// sender is still starting.
type details struct {
	api.PeerStatus
	nsqdEvidence
	TimeMS int64 `json:"time_ms"`
	// Reached is coverageReport.reached.
	Reached []registry.ProducerID `json:"reached_nsqds,omitempty"`
}

// Details returns what only this peer knows about itself, encoded for StatusResponse.About.
func (r *Reporter) Details() []byte {
	local, p := r.node.Local(), emptyPeerStatus()
	p.Address, p.NonVoter, p.Version = local.Address, local.NonVoter, local.Version
	p.BootstrapExpect, p.UptimeMS = local.BootstrapExpect, time.Since(r.started).Milliseconds()
	p.Contacts, p.Foreign = local.Contacts, append(p.Foreign, local.Foreign...)
	p.GossipAddress, p.HistoryProblems = local.GossipAddress, local.HistoryProblems
	p.SlowWrites, p.LogWrites = r.cfg.Observer.summarizeWrites()
	p.Refusing, p.Serving = new(r.cfg.Observer.clients.Refusing()), new(local.Unavailable == nil)
	if local.Unavailable != nil {
		p.UnavailableMS, p.Error = local.UnavailableFor.Milliseconds(), local.Unavailable.Error()
	}
	p.Error, p.DiskFull = cmp.Or(local.WaitingFor, p.Error), local.DiskFull
	if local.StuckFor > 0 {
		p.StuckMS = local.StuckFor.Milliseconds()
	} else if local.Leader != "" && local.Ready {
		p.StuckMS = p.UnavailableMS // Its leader is no help, so it is stuck even if no other peer serves.
	}
	r.cfg.Describe(&p)
	r.describeNSQDs(&p)
	var coverage coverageReport
	if r.coverage != nil {
		coverage = r.coverage.report()
	}
	p.Coverage = coverage.coverage
	evidence := nsqdEvidence{Silent: r.silentNSQDs()}
	if local.Ready {
		p.Awaited, evidence.Due = r.awaitedNSQDs()
	}
	encoded, err := json.Marshal(details{p, evidence, time.Now().UnixMilli(), coverage.reached})
	if err != nil {
		r.cfg.Log.Error("cannot report the status of this peer; lookups still work", "err", err)
	}
	return encoded
}

// emptyPeerStatus returns a PeerStatus whose lists encode as [] rather than null.
func emptyPeerStatus() api.PeerStatus {
	return api.PeerStatus{
		Contacts: []api.PeerContact{}, Shared: []api.SharedAddress{}, Foreign: []api.ForeignPeer{},
		Limits: []api.LimitUse{},
	}
}
