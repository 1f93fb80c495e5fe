package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lookupd/lookupd/internal/api"
)

// sharedProblem is one kind of problem that several peers have with the same others.
type sharedProblem struct {
	kind      api.HistoryKind
	reporters string
	with      []string
}

// historyFindings describes the forks, copies and recoveries that peers have reported.
func historyFindings(s *api.Status) (findings []api.Finding) {
	var all []sharedProblem
	for _, p := range s.Peers {
		for _, problem := range p.HistoryProblems {
			names := peerNames(s.Peers, func(p api.PeerStatus) bool { return speaksFor(s, p, problem) })
			i := slices.IndexFunc(all, func(other sharedProblem) bool {
				return other.kind == problem.Kind && other.reporters == names
			})
			switch {
			case names == "":
			case i < 0:
				all = append(all, sharedProblem{problem.Kind, names, []string{problem.With}})
			case !slices.Contains(all[i].with, problem.With):
				all[i].with = append(all[i].with, problem.With)
			}
		}
	}
	for _, problem := range all {
		findings = append(findings, problem.describe(s))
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

func (p sharedProblem) describe(s *api.Status) api.Finding {
	slices.Sort(p.with)
	f, names, with := api.Finding{Level: api.LevelCrit}, p.reporters, strings.Join(p.with, ", ")
	switch p.kind {
	case api.HistoryFork:
		f.What = fmt.Sprintf("the history of %s differs from that of %s, as after a return to disk snapshots",
			with, names)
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
		f.What = fmt.Sprintf("%s came with an old copy of the data, which %s refused", with, names)
		f.Impact = "a peer with such data may have forgotten votes and changes"
		f.Next = p.adviseOnOldCopy(s, with)
	case api.HistoryDisplaced:
		f.What = fmt.Sprintf("%s refuses %s, because another process has had the same peer ID", with, names)
		f.Impact = "the two cannot work in one cluster"
		f.Next = fmt.Sprintf("stop any copy of %s, check its clock, and restart it", names)
	case api.HistoryCopy:
		f.What = fmt.Sprintf("a copy of %s runs at %s, as on a cloned machine", names, with)
		f.Impact = "clients of the two get different results"
		f.Next = "stop the one that you do not want, and run 'lookupctl reset' on its data"
		if countPeers(s.Peers, isVoter) > 1 { // The other voters admit only one of the two.
			f.Level = api.LevelWarn
		}
	default: // A later release has reported it.
		f.Level, f.What = api.LevelWarn, fmt.Sprintf("%s: problem %.32q with %s", names, p.kind, with)
		f.Next = "run the same command at " + names
	}
	return f
}

// adviseOnOldCopy advises a reset only if a peer that refuses the copy has a quorum without it.
func (p sharedProblem) adviseOnOldCopy(s *api.Status, with string) string {
	refuses := api.HistoryProblem{Kind: p.kind, With: p.with[0]}
	switch {
	case slices.ContainsFunc(s.Peers, func(peer api.PeerStatus) bool {
		return isServing(peer) && slices.Contains(peer.HistoryProblems, refuses)
	}):
		return fmt.Sprintf("start %s with the latest data. If those are lost, run 'lookupctl reset' there first", with)
	case slices.ContainsFunc(s.Peers, isServing):
		return "see docs/recovery.md, before you reset any peer"
	}
	return fmt.Sprintf("start any other peer that is down. If that gives no quorum, restart %s, "+
		"and then start %s on this release to catch up", p.reporters, with)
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

// HasHistoryProblem reports whether a problem names a peer. The sentence of the status then has the advice for it.
func HasHistoryProblem(s *api.Status, p api.PeerStatus) bool {
	names := func(problem api.HistoryProblem) bool { return problem.With == p.Name }
	return slices.ContainsFunc(s.Peers, func(other api.PeerStatus) bool {
		return slices.ContainsFunc(other.HistoryProblems, names)
	})
}
