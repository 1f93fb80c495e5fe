package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

const runbookURL = "https://github.com/lookupd/lookupd/blob/main/docs/runbooks/"

// Facts is the input of Check.
type Facts struct {
	Status      api.Status
	Unreachable map[string]error      // Unreachable holds the error for each peer HTTP address that failed a ping.
	Loopback    []registry.ProducerID // Loopback lists the remote nsqds that announce a loopback address.
	Drained     []registry.ProducerID // Drained lists the nsqds that are drained but still connected.
	Now         time.Time
}

// rule is one named test that Check runs.
type rule struct {
	name    string
	run     func(Facts, reportFunc)
	runbook string // runbook is the name of a page in docs/runbooks.
	passed  string // passed is the message to show if the rule reports nothing.
	// redacted replaces the rule's findings for callers without a lookup token. Set it if the findings name nsqds.
	redacted string
	// lacks, if set, says what evidence is missing. A rule without findings passes only if lacks returns "".
	lacks func(*api.Status) string
	// readsRegistry marks a rule that judges the local registry. It does not run without a quorum, because the peer
	// may have missed the changes that ended a problem.
	readsRegistry bool
}

// reportFunc records a finding. The level defaults to a warning, and the runbook to that of the rule.
type reportFunc func(api.Finding)

// eachPeer returns a rule function that runs check for every peer and makes that peer the subject of its findings.
func eachPeer(check func(Facts, api.PeerStatus, reportFunc)) func(Facts, reportFunc) {
	return func(f Facts, report reportFunc) {
		for _, p := range f.Status.Peers {
			check(f, p, func(finding api.Finding) {
				finding.Subject = p.Name
				report(finding)
			})
		}
	}
}

// Check runs all rules. Every rule contributes at least one finding.
func Check(f Facts) api.Check { return runRules(f, rules) }

func runRules(f Facts, rules []rule) api.Check {
	c := api.Check{SeenBy: f.Status.SeenBy, Status: f.Status.Sentence}
	for _, r := range rules {
		before := len(c.Findings)
		if r.readsRegistry && !hasQuorum(&f.Status) {
			c.Add(r.withoutFindings(&f.Status))
			continue
		}
		r.run(f, func(finding api.Finding) {
			finding.Rule, finding.Level = r.name, cmp.Or(finding.Level, api.LevelWarn)
			if page := cmp.Or(finding.Runbook, r.runbook); page != "" {
				finding.Runbook = runbookURL + page + ".md"
			}
			if finding.Command != "" {
				finding.Advice, finding.Next = finding.Next, finding.Next+": "+finding.Command
			}
			c.Add(finding)
		})
		if len(c.Findings) == before {
			c.Add(r.withoutFindings(&f.Status))
		}
	}
	return c
}

func (r rule) withoutFindings(s *api.Status) api.Finding {
	var reason string
	if isOutsideCluster(s) {
		reason = notAMember
	} else if r.lacks != nil {
		reason = r.lacks(s)
	}
	if reason != "" {
		return api.Finding{Rule: r.name, Level: api.LevelUnknown, What: "not checked: " + reason}
	}
	return api.Finding{Rule: r.name, Level: api.LevelOK, What: r.passed}
}

const notAMember = "the queried peer is not a member of a cluster yet"

// isOutsideCluster reports whether the reporting peer is new, and so knows neither the members nor the registry.
func isOutsideCluster(s *api.Status) bool { return s.State == api.StateStarting && s.ClusterID == "" }

// lacksQuorum is for rules that need an up-to-date registry or information from the leader.
func lacksQuorum(s *api.Status) string {
	if !hasQuorum(s) {
		return "no quorum"
	}
	return ""
}

// lacksPeers is for rules that need a report from every peer.
func lacksPeers(s *api.Status) string {
	if down := peerNames(s.Peers, isDown); down != "" {
		return "no response from " + down
	}
	return ""
}

// RedactCheck returns a copy of c that names no nsqd or topic, for callers that may not read the registry.
func RedactCheck(c api.Check) api.Check {
	redacted := api.Check{SeenBy: c.SeenBy, Status: c.Status}
	replaced := map[string]bool{}
	for _, f := range c.Findings {
		i := slices.IndexFunc(rules, func(r rule) bool { return r.name == f.Rule && r.redacted != "" })
		if i < 0 || f.What == rules[i].passed || f.What == repairOff || f.Level == api.LevelUnknown {
			redacted.Add(f)
		} else if !replaced[f.Rule] {
			replaced[f.Rule] = true
			redacted.Add(api.Finding{
				Rule: f.Rule, Level: f.Level, What: rules[i].redacted, Impact: f.Impact, Runbook: f.Runbook,
				Next: "ask with a lookup token, which shows the details",
			})
		}
	}
	return redacted
}

// RedactStatus returns a copy of s that names no nsqd or topic, for callers that may not read the registry.
func RedactStatus(s api.Status) api.Status {
	s.Lost, s.Gaps, s.Pauses, s.Peers = nil, nil, nil, slices.Clone(s.Peers)
	s.Refusals = slices.Clone(s.Refusals)
	for i := range s.Refusals {
		s.Refusals[i].Topics = nil
	}
	for i := range s.Peers {
		p := &s.Peers[i]
		p.Shared, p.WithoutChannels, p.Missing, p.Unverified = []api.SharedAddress{}, nil, nil, nil
		p.Waiting, p.Coverage, p.Unlisted = nil, nil, nil
	}
	return s
}
