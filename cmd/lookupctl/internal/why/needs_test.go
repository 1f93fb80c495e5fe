package why_test

import (
	"io"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// observation is all that lookupctl learns through peer a. Faults are planted on peer c, and b is the leader.
type observation struct {
	facts health.Facts
	probe why.Probe
	local health.LocalPeer
	s     *api.Status
	c     *api.PeerStatus
}

// observe applies changes to a healthy cluster, and runs the rules of the peer and of lookupctl.
func observe(changes ...func(*observation)) api.Check {
	o := observation{probe: healthyProbe(), local: health.LocalPeer{Ready: true}, s: testutil.HealthyStatus()}
	o.c, o.facts.Now = &o.s.Peers[2], o.probe.Now
	for _, change := range changes {
		change(&o)
	}
	health.Summarize(o.s, o.local)
	o.facts.Status, o.probe.Status = *o.s, *o.s
	check := health.Check(o.facts)
	for _, f := range o.probe.Findings() {
		check.Add(f)
	}
	return check
}

// forget leaves only what the queried peer knows about p without its report.
func (o *observation) forget(p *api.PeerStatus, h api.Health) {
	delete(o.facts.Unreachable, p.HTTPAddress)
	delete(o.probe.PeerPings.Unreachable, p.HTTPAddress)
	*p = api.PeerStatus{Name: p.Name, ID: p.ID, Role: p.Role, Health: h}
	o.s.StatesDifferAt, o.s.RefusedClients = 0, api.RefusedClients{RefusalsIncomplete: true}
	o.probe.Lookupds, o.probe.Dead = nil, nil
}

// fallBehind gives the queried peer the registry from before the fault.
func (o *observation) fallBehind() {
	o.local.UnavailableFor, o.s.Peers[0].Serving = time.Minute, new(false)
	o.s.LostTopics, o.s.ChannelRepair, o.s.StatesDifferAt, o.c.Orphans = 0, api.ChannelRepair{}, 0, 0
	o.facts.Loopback, o.facts.Drained, o.facts.History = nil, nil, nil
	o.forgetNSQDs()
}

func (o *observation) forgetNSQDs() {
	o.probe = why.Probe{Now: o.probe.Now, PeerPings: o.probe.PeerPings}
}

// worstOf returns the worst finding of a rule.
func worstOf(c api.Check, rule string) api.Finding {
	return c.Findings[slices.IndexFunc(c.Findings, func(f api.Finding) bool { return f.Rule == rule })]
}

type plantedFault struct {
	rule  string
	plant func(*observation)
}

func plantedFaults() []plantedFault {
	n1 := []registry.ProducerID{"n1"}
	return []plantedFault{
		{"quorum", func(o *observation) { o.c.Role = api.RoleNonVoter }},
		{"peers", func(o *observation) { o.c.Serving = new(false) }},
		{"clusters", func(o *observation) { o.c.Foreign = []api.ForeignPeer{{ID: "x-1"}} }},
		{"state", func(o *observation) { o.s.StatesDifferAt = 1 }},
		{"lag", func(o *observation) { o.c.Lag = 1000 }},
		{"hearing", func(o *observation) { o.c.Contacts[0].AgeMS = 60_000 }},
		{"versions", func(o *observation) { o.c.Version = "9" }},
		{"settings", func(o *observation) { o.c.RepairChannels = new(false) }},
		{"clocks", func(o *observation) { o.c.ClockOffsetMS = new(int64(60_000)) }},
		{"addresses", func(o *observation) { o.facts.Unreachable = map[string]error{"c:4161": io.EOF} }},
		{"security", func(o *observation) { o.c.Security.Exposed = true }},
		{"security", func(o *observation) { o.c.Security.LocalAccess.LoopbackAdmin = true }},
		{"certificates", func(o *observation) { o.c.Security.Certificates = []api.Certificate{{Ends: 1}} }},
		{"files", func(o *observation) { o.c.Security.FileErrors = []api.FileError{{}} }},
		{"orphans", func(o *observation) { o.c.Orphans = 1 }},
		{"pending", func(o *observation) { o.c.Pending, o.c.PendingMS = 1, 60_000 }},
		{"topics", func(o *observation) { o.s.LostTopics = 1 }},
		{"topics", func(o *observation) { o.c.UnlistedTopics = 1 }},
		{"shared", func(o *observation) { o.c.Shared = []api.SharedAddress{{Producer: "n1"}} }},
		{"producers", func(o *observation) { o.facts.Loopback = n1 }},
		{"channels", func(o *observation) { o.c.WithoutChannels = n1 }},
		{"gaps", func(o *observation) { o.s.ChannelGaps = 1 }},
		{"pauses", func(o *observation) { o.s.StuckPauses = 1 }},
		{"verified", func(o *observation) { o.c.Waiting = []api.UnverifiedClient{{WaitedMS: 5000}} }},
		{"coverage", func(o *observation) { o.c.Coverage.Unreachable = 1 }},
		{"drained", func(o *observation) { o.facts.Drained = n1 }},
		{"missing", func(o *observation) { o.c.Missing = n1 }},
		{"departed", func(o *observation) {
			o.facts.History = []api.PastChange{{Kind: registry.NSQDRemoved, NSQD: "n2", At: o.facts.Now.UnixMilli()}}
		}},
		{"clients", func(o *observation) { o.s.Refusals = []api.Refusal{{Clients: 1}} }},
		{"limits", func(o *observation) { o.c.Limits[0].Used = 100 }},
		{"disk", func(o *observation) { o.c.DiskLow = new(true) }},
		{"disk", func(o *observation) { o.c.LogWrites = &api.LogWrites{Count: 100, MeanMS: 300} }},
		{"reachable", func(o *observation) { o.probe.PeerPings.Unreachable = map[string]error{"c:4161": io.EOF} }},
		{"nsqds", func(o *observation) { o.probe.NSQDs[0].Last.Health = "NOK - disk full" }},
		{"nsqds", func(o *observation) {
			o.probe.Unregistered = map[registry.ProducerID][]registry.Name{"n1": {{Topic: "t"}}}
		}},
		{"lookupds", func(o *observation) { keepSessions(&o.probe, 1) }},
		{"lookupds", func(o *observation) { o.probe.Dead = []string{"alias:4160"} }},
	}
}

// evidenceLosses returns the ways to lose evidence. Each erases what could not be observed then, whatever the rules
// declare.
func evidenceLosses() map[string]func(*observation) {
	return map[string]func(*observation){
		"peer down":     func(o *observation) { o.forget(o.c, api.HealthDown) },
		"peer starting": func(o *observation) { o.forget(o.c, api.HealthOK) },
		"peer stuck":    func(o *observation) { o.c.Serving, o.s.StatesDifferAt = new(false), 0 },
		"leader down":   func(o *observation) { o.forget(&o.s.Peers[1], api.HealthDown); o.c.Orphans = 0 },
		"election":      func(o *observation) { o.s.Leader, o.c.Orphans = "", 0 },
		"no quorum":     func(o *observation) { o.fallBehind(); o.s.Leader = "" },
		"catching up":   func(o *observation) { o.fallBehind(); o.local.Ready = false },
		"not a member": func(o *observation) {
			o.fallBehind()
			o.s, o.probe = &api.Status{SeenBy: "a", Peers: o.s.Peers[:1]}, why.Probe{}
		},
		"peer of an early release": func(o *observation) {
			o.c.WaitForCommit, o.c.Waiting, o.c.Coverage, o.c.UnlistedTopics, o.c.LogWrites = "", nil, nil, 0, nil
			o.c.Serving, o.c.DiskLow, o.c.RepairChannels, o.c.ClockOffsetMS = nil, nil, nil, nil
			o.c.WithoutChannels, o.c.Missing, o.c.Security = nil, nil, &api.Security{}
			o.s.RefusedClients = api.RefusedClients{RefusalsIncomplete: true}
		},
		"peer of 0.5.4":       func(o *observation) { o.c.Security.LocalAccess = nil },
		"disk not measured":   func(o *observation) { o.c.DiskLow, o.c.FreeDisk = nil, 0 },
		"limits not measured": func(o *observation) { o.c.Limits = nil },
		"nsqds not tried":     func(o *observation) { o.c.Coverage = &api.RepairCoverage{Unchecked: 1} },
		"nsqds not listed":    func(o *observation) { o.forgetNSQDs(); o.probe.NSQDsErr = io.EOF },
		"no time for nsqds":   func(o *observation) { o.forgetNSQDs(); o.probe.Skipped = 1 },
		"no time for peers":   func(o *observation) { o.probe.PeerPings = why.Pings{Skipped: 1} },
		"sessions unreadable": func(o *observation) { o.probe.Producers, o.probe.ProducersErr = nil, io.EOF },
		"topics unreadable":   func(o *observation) { o.probe.Unregistered, o.probe.UnregisteredErr = nil, io.EOF },
		"config unreadable":   func(o *observation) { o.probe.Lookupds, o.probe.Dead = nil, nil },
		"nsqd unreadable": func(o *observation) {
			o.forgetNSQDs()
			o.probe.NSQDs = []why.NSQD{{ID: "n1", Contact: why.Contact{HTTPErr: io.EOF}}}
		},
	}
}

func TestLostEvidenceHidesNoFault(t *testing.T) {
	t.Parallel()
	faults := plantedFaults()
	for _, f := range observe().Findings {
		if f.Level != api.LevelOK || f.IsNote() {
			t.Errorf("without a fault: %+v", f)
		}
		if !slices.ContainsFunc(faults, func(fault plantedFault) bool { return fault.rule == f.Rule }) {
			t.Errorf("the rule %s has no planted fault", f.Rule)
		}
	}
	for _, fault := range faults {
		seen := worstOf(observe(fault.plant), fault.rule)
		if seen.Level != api.LevelWarn && seen.Level != api.LevelCrit && !seen.IsNote() {
			t.Errorf("the fault does not show with all the evidence: %+v", seen)
		}
		for name, lose := range evidenceLosses() {
			// A fault that is only a note may stay that note.
			if f := worstOf(observe(fault.plant, lose), fault.rule); f.Level == api.LevelOK && f != seen {
				t.Errorf("%s: %s passes in spite of its fault: %s", name, f.Rule, f.What)
			}
		}
	}
}

func TestOnePeerDownIsOneCause(t *testing.T) {
	t.Parallel()
	for _, f := range observe(evidenceLosses()["peer down"]).Findings {
		if f.Level == api.LevelUnknown && f.What != "not checked: no response from c" {
			t.Errorf("got %+v", f)
		}
	}
}
