package health

import (
	"fmt"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
)

// historyFindings describes the forks, copies and recoveries that peers have reported. Peers that have the same problem
// share a finding.
func historyFindings(s *api.Status) (findings []api.Finding) {
	var described []api.HistoryProblem
	for _, p := range s.Peers {
		for _, problem := range p.HistoryProblems {
			if slices.Contains(described, problem) || !speaksFor(s, p, problem) {
				continue
			}
			described = append(described, problem)
			names := peerNames(s.Peers, func(p api.PeerStatus) bool { return speaksFor(s, p, problem) })
			findings = append(findings, describeHistoryProblem(s, problem, names))
		}
	}
	return findings
}

// speaksFor reports whether p's report of a problem is the one to show. Both sides of a fork report it, so it is shown
// from the side that serves, or else from the one with the lower name.
func speaksFor(s *api.Status, p api.PeerStatus, problem api.HistoryProblem) bool {
	other := findPeer(s, problem.With)
	switch {
	case !slices.Contains(p.HistoryProblems, problem):
		return false
	case problem.Kind != api.HistoryFork,
		!slices.Contains(other.HistoryProblems, api.HistoryProblem{Kind: api.HistoryFork, With: p.Name}):
		return true
	case isServing(p) != isServing(other):
		return isServing(p)
	}
	return p.Name < other.Name
}

// describeHistoryProblem returns the finding for a problem that the peers with these names have reported.
func describeHistoryProblem(s *api.Status, problem api.HistoryProblem, names string) api.Finding {
	f := api.Finding{Level: api.LevelCrit, Subject: problem.With}
	switch with := problem.With; problem.Kind {
	case api.HistoryFork:
		f.What = fmt.Sprintf("%s has another history than %s, as after a return to disk snapshots", with, names)
		f.Impact = "each side has changes that the other lacks"
		f.Next = "choose the side to keep by docs/recovery.md, before you reset any peer"
	case api.HistoryWaiting:
		f.What = fmt.Sprintf("%s has committed changes that are lost at %s", with, names)
		f.Impact = "no other peer is elected"
		f.Next = fmt.Sprintf("start %s. To go on without those changes, keep it stopped and restart %s", with, names)
	case api.HistorySuperseded:
		f.What = fmt.Sprintf("the cluster was recovered from %s, without %s", with, names)
		f.Impact, f.Runbook = "the old cluster elects no leader", "SeparateClusters"
		f.Next = fmt.Sprintf("stop %s, and run 'lookupctl reset' there. If the recovery was a mistake, stop %s instead",
			names, with)
	case api.HistoryOldCopy:
		f.What = fmt.Sprintf("%s runs on an old copy of its data, and is refused by %s", with, names)
		f.Impact = "it may have forgotten votes and changes"
		f.Next = fmt.Sprintf("stop %s, and see docs/recovery.md", with)
	case api.HistoryDisplaced:
		f.What = fmt.Sprintf("%s refuses %s, because another process has had the same peer ID", with, names)
		f.Impact = "the two cannot work in one cluster"
		f.Next = fmt.Sprintf("stop any copy of %s, check its clock, and restart it", names)
	case api.HistoryCopy:
		f.Subject, f.What = names, fmt.Sprintf("a copy of %s runs at %s, as on a cloned machine", names, with)
		f.Impact = "clients of the two get different results"
		f.Next = "stop the one that you do not want, and run 'lookupctl reset' on its data"
		if countPeers(s.Peers, isVoter) > 1 { // The other voters admit only one of the two.
			f.Level = api.LevelWarn
		}
	default: // A later release has reported it.
		f.Level, f.What = api.LevelWarn, fmt.Sprintf("%s: problem %.32q with %s", names, problem.Kind, with)
		f.Next = "run the same command at " + names
	}
	return f
}

// historyAdvice returns the step for the first critical problem, or "".
func historyAdvice(s *api.Status) string {
	for _, f := range historyFindings(s) {
		if f.Level == api.LevelCrit {
			return f.Next
		}
	}
	return ""
}

// historySentences returns what the problems add to the sentence of a status.
func historySentences(s *api.Status) (sentences string) {
	for _, f := range historyFindings(s) {
		sentences += fmt.Sprintf(" Problem: %s. Next: %s.", f.What, f.Next)
	}
	return sentences
}

// HasHistoryProblem reports whether a peer has a problem with its history or ID, or is named in one. The sentence of
// the status then has better advice than to check its network.
func HasHistoryProblem(s *api.Status, p api.PeerStatus) bool {
	return len(p.HistoryProblems) > 0 ||
		slices.ContainsFunc(historyFindings(s), func(f api.Finding) bool { return f.Subject == p.Name })
}
