package api

import "strings"

// This file is the only place that reads the sentences in a response. A peer of 0.6.0 sends none of the fields that
// replace them, and drops those fields from the reports of newer peers. So whoever decodes a status or a check must
// call FillMissingFields. Delete this file once no peer of 0.6.0 can run beside this release.

// FillMissingFields derives the fields that a peer of 0.6.0 does not send.
func (s *Status) FillMissingFields() {
	for i := range s.Peers {
		s.Peers[i].FillMissingFields()
	}
	for i, g := range s.Gaps {
		s.Gaps[i].Shared = g.Shared || strings.Contains(g.Failure, SharedAddressReason)
	}
}

// FillMissingFields derives the fields that a peer of 0.6.0 does not send.
func (p *PeerStatus) FillMissingFields() {
	p.DiskFull = p.DiskFull || p.Error == DiskFullError
	if p.Coverage != nil {
		for i, n := range p.Coverage.First {
			p.Coverage.First[i].Shared = n.Shared || strings.Contains(n.Reason, SharedAddressReason)
		}
	}
}

// FillMissingFields derives ManualSteps, which a peer of 0.6.0 does not send. No client reads Passed.
func (c *Check) FillMissingFields() {
	const suffix = ": use an address that leads to this nsqd alone, which it should also announce"
	for i, f := range c.Findings {
		if steps, ok := strings.CutSuffix(f.Next, suffix); ok && f.ManualSteps == "" {
			c.Findings[i].ManualSteps = steps
		}
	}
}
