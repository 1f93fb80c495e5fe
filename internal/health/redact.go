package health

import (
	"cmp"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// This file decides what callers see if they are no admins, or may not read the registry. For the latter it copies what
// they may see, so a new field or rule is private until somebody makes it public. Nothing public may name an nsqd or a
// topic.

// hiddenReason replaces the reason why an nsqd could not be reached.
const hiddenReason = "only admins see why"

// HideReasons returns s without the reasons why nsqds could not be reached, for callers that are no admins. Any client
// can make a peer try a port, and could otherwise learn what listens there. Findings quote these reasons, so a check
// for such callers must run on the result.
func HideReasons(s api.Status) api.Status {
	hide := func(reason string, isShared bool) string {
		switch {
		case reason == "":
			return ""
		case isShared: // The field shared says so too, but a lookupctl of 0.6.0 reads this text.
			return api.SharedAddressReason
		}
		return hiddenReason
	}
	s.Gaps = redactEach(s.Gaps, func(g api.GapGroup) api.GapGroup {
		g.Failure = hide(g.Failure, g.Shared)
		return g
	})
	s.Peers = redactEach(s.Peers, func(p api.PeerStatus) api.PeerStatus {
		p.Unverified = redactEach(p.Unverified, func(c api.UnverifiedClient) api.UnverifiedClient {
			c.Reason = hide(c.Reason, false)
			return c
		})
		if p.Coverage != nil {
			p.Coverage = new(*p.Coverage)
			p.Coverage.First = redactEach(p.Coverage.First, func(n api.UnreachableNSQD) api.UnreachableNSQD {
				n.Reason = hide(n.Reason, n.Shared)
				return n
			})
		}
		return p
	})
	return s
}

// RedactCheck returns the public part of c. It has one finding in place of all those of a private rule.
func RedactCheck(c api.Check) api.Check {
	redacted := api.Check{SeenBy: c.SeenBy, Status: c.Status}
	replaced := map[string]bool{}
	for _, f := range c.Findings {
		var r rule
		if i := slices.IndexFunc(rules, func(r rule) bool { return r.name == f.Rule }); i >= 0 {
			r = rules[i]
		}
		switch {
		case r.isPublic, f.Passed, f.Level == api.LevelUnknown: // Only peers are blamed for missing evidence.
			redacted.Add(api.Finding{
				Rule: f.Rule, Level: f.Level, Subject: f.Subject, What: f.What, SinceMS: f.SinceMS, Impact: f.Impact,
				Next: f.Next, Advice: f.Advice, Command: f.Command, Runbook: f.Runbook, Passed: f.Passed,
			})
		case !replaced[f.Rule]:
			replaced[f.Rule] = true
			summary := api.Finding{
				Rule: f.Rule, Level: f.Level, What: cmp.Or(r.redacted, "the rule has a finding"), Runbook: f.Runbook,
				Next: "ask with a lookup token, which shows the details",
			}
			if r.redacted != "" {
				summary.Impact = f.Impact
			}
			redacted.Add(summary)
		}
	}
	return redacted
}

// RedactStatus returns the public part of s.
func RedactStatus(s api.Status) api.Status {
	return api.Status{
		Sentence: s.Sentence, State: s.State, SeenBy: s.SeenBy, ClusterID: s.ClusterID, ClusterName: s.ClusterName,
		Version: s.Version, Format: s.Format, Leader: s.Leader, Term: s.Term, Index: s.Index, StateHash: s.StateHash,
		StatesDifferAt: s.StatesDifferAt, Tolerance: s.Tolerance,
		Counts: registry.Counts{
			Topics: s.Counts.Topics, Channels: s.Counts.Channels, Producers: s.Counts.Producers,
			Sessions: s.Counts.Sessions, Registrations: s.Counts.Registrations,
		},
		LostTopics: s.LostTopics, StrandedNSQDs: s.StrandedNSQDs,
		ChannelGaps: s.ChannelGaps, StuckPauses: s.StuckPauses,
		Refusals: redactEach(s.Refusals, func(r api.Refusal) api.Refusal {
			return api.Refusal{Kind: r.Kind, Reason: r.Reason, Clients: r.Clients, SinceMS: r.SinceMS, Peers: r.Peers}
		}),
		RefusalsIncomplete: s.RefusalsIncomplete,
		Peers:              redactEach(s.Peers, redactPeer),
	}
}

func redactPeer(p api.PeerStatus) api.PeerStatus {
	public := api.PeerStatus{
		Name: p.Name, ID: p.ID, Role: p.Role, Health: p.Health, Version: p.Version, NonVoter: p.NonVoter,
		Address: p.Address, HTTPAddress: p.HTTPAddress, TCPAddress: p.TCPAddress, GossipAddress: p.GossipAddress,
		Lag: p.Lag, LastContactMS: p.LastContactMS, ClockOffsetMS: p.ClockOffsetMS, UptimeMS: p.UptimeMS,
		Serving: p.Serving, UnavailableMS: p.UnavailableMS, StuckMS: p.StuckMS, Stopping: p.Stopping,
		OnNoQuorum: p.OnNoQuorum, RepairChannels: p.RepairChannels, RepairStarting: p.RepairStarting,
		WaitForCommit: p.WaitForCommit, BootstrapExpect: p.BootstrapExpect,
		Sessions: p.Sessions, Pending: p.Pending, PendingMS: p.PendingMS, Refused: p.Refused, Refusing: p.Refusing,
		Orphans: p.Orphans, OrphansEndMS: p.OrphansEndMS, UnlistedTopics: p.UnlistedTopics,
		DiskLow: p.DiskLow, DiskFull: p.DiskFull, FreeDisk: p.FreeDisk, DiskProblem: p.DiskProblem,
		SlowWrites: p.SlowWrites,
		Error:      p.Error, RestartProblem: p.RestartProblem, DataProblem: p.DataProblem, TLSError: p.TLSError,
		TooOld: p.TooOld,
		Awaited: api.AwaitedNSQDs{
			Refused: p.Awaited.Refused, Running: p.Awaited.Running, Unconfirmed: p.Awaited.Unconfirmed,
		},
		Contacts: redactEach(p.Contacts, func(c api.PeerContact) api.PeerContact {
			return api.PeerContact{ID: c.ID, AgeMS: c.AgeMS, NoGossipMS: c.NoGossipMS}
		}),
		Foreign: redactEach(p.Foreign, func(f api.ForeignPeer) api.ForeignPeer {
			return api.ForeignPeer{ID: f.ID, ClusterID: f.ClusterID, Address: f.Address, InJoin: f.InJoin}
		}),
		HistoryProblems: redactEach(p.HistoryProblems, func(h api.HistoryProblem) api.HistoryProblem {
			return api.HistoryProblem{Kind: h.Kind, With: h.With}
		}),
		Limits: redactEach(p.Limits, func(l api.LimitUse) api.LimitUse {
			return api.LimitUse{Of: l.Of, Used: l.Used, Most: l.Most}
		}),
		Shared: []api.SharedAddress{}, // It is private, but must not be null.
	}
	if w := p.LogWrites; w != nil {
		public.LogWrites = &api.LogWrites{Count: w.Count, MeanMS: w.MeanMS}
	}
	if p.Security != nil {
		public.Security = redactSecurity(*p.Security)
	}
	return public
}

func redactSecurity(s api.Security) *api.Security {
	redactError := func(e api.FileError) api.FileError { return api.FileError{Setting: e.Setting, Error: e.Error} }
	public := &api.Security{
		Exposed: s.Exposed, PeerTLS: s.PeerTLS, GossipKey: s.GossipKey, GossipKeys: s.GossipKeys, PeerCAs: s.PeerCAs,
		CertificateEnds: s.CertificateEnds, CertificateLifetimeMS: s.CertificateLifetimeMS,
		HTTPCertificateEnds: s.HTTPCertificateEnds, HTTPCertificateLifetimeMS: s.HTTPCertificateLifetimeMS,
		Certificates: redactEach(s.Certificates, func(c api.Certificate) api.Certificate {
			return api.Certificate{
				Setting: c.Setting, Ends: c.Ends, LifetimeMS: c.LifetimeMS, ExpiringCA: c.ExpiringCA,
				DoubtfulCA: c.DoubtfulCA, MissingHost: c.MissingHost,
			}
		}),
		FileErrors: redactEach(s.FileErrors, redactError), SupersededFiles: redactEach(s.SupersededFiles, redactError),
		DoubtfulTokens: redactEach(s.DoubtfulTokens, func(l api.TokenLine) api.TokenLine {
			return api.TokenLine{Setting: l.Setting, Line: l.Line}
		}),
	}
	if a := s.LocalAccess; a != nil {
		public.LocalAccess = &api.LocalAccess{
			LoopbackAdmin: a.LoopbackAdmin, Sandbox: a.Sandbox, ReadableTokenFiles: a.ReadableTokenFiles,
			LocalTokenError: a.LocalTokenError, AdminTokenFile: a.AdminTokenFile,
		}
	}
	return public
}

// redactEach returns a redacted copy of a list. It is nil only if the list is, because JSON tells null from [].
func redactEach[T any](list []T, redact func(T) T) []T {
	list = slices.Clone(list)
	for i := range list {
		list[i] = redact(list[i])
	}
	return list
}
