package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/text"
)

func checkQuorum(f Facts, report reportFunc) {
	voters, local := countPeers(f.Status.Peers, isVoter), findPeer(&f.Status, f.Status.SeenBy)
	stale := local.OnNoQuorum == api.NoQuorumStale
	var wait string // A peer that waits in vain for its admission is no reason to wait.
	if joining := peerNames(f.Status.Peers, func(p api.PeerStatus) bool {
		return isJoining(p) && (p.Role != api.RoleJoining || HasJustStarted(p))
	}); joining != "" {
		wait = "wait for " + joining + " to finish joining, and change no other peer until then"
	}
	switch {
	case !hasQuorum(&f.Status):
		report(describeNoQuorum(&f.Status))
	case !majorityResponds(f.Status.Peers): // The leader may reach voters that this peer does not.
		report(api.Finding{
			What:    "the voters that respond to " + f.Status.SeenBy + " are not a majority",
			Impact:  "the quorum is lost, unless the leader still reaches the others",
			Next:    cmp.Or(tlsAdvice(&f.Status), "start the missing peers. If they run, fix the network between them"),
			Runbook: "NoQuorum",
		})
	case f.Status.Tolerance == 0 && voters > 1:
		impact := "one more failure stops lookups and registrations"
		if stale {
			impact = "after one more failure, " + lookupsWithoutQuorum(local) + " and changes over HTTP fail"
		}
		next := cmp.Or(wait, "add a peer with -join")
		costsAVote := func(p api.PeerStatus) bool { return isFailing(p) && p.Role != api.RoleNonVoter }
		if slices.ContainsFunc(f.Status.Peers, costsAVote) {
			next = cmp.Or(tlsAdvice(&f.Status), wait, "bring back the peers that fail, or add one with -join")
		} else if slices.ContainsFunc(f.Status.Peers, isFailing) {
			// The status of a non-voter that is down does not say whether it was waiting for its promotion.
			next = cmp.Or(wait, "add a peer with -join, unless you can repair one that has no -non-voter flag")
		}
		report(api.Finding{What: "the cluster cannot tolerate another failure", Impact: impact, Next: next})
	}
	if voters > 0 && voters%2 == 0 {
		next := "add one with -join, or remove one"
		if voters == 2 && !stale {
			next = "add a third with -join. If you have only two servers, set -on-no-quorum=stale on both, " +
				"so that either one serves lookups alone"
		} else if voters == 2 {
			next = "add a third with -join. Until then, either one alone serves only stale lookups"
		}
		report(api.Finding{
			What: fmt.Sprintf("%d voters tolerate no more failures than %d", voters, voters-1),
			Next: cmp.Or(wait, next),
		})
	}
	checkVoterShortage(f, report)
}

// describeNoQuorum explains why the reporting peer cannot serve. It cannot tell a peer that is down from one that it
// does not reach, and a recovery from the wrong side of a partition would split the cluster.
func describeNoQuorum(s *api.Status) api.Finding {
	local := findPeer(s, s.SeenBy)
	f := api.Finding{
		Level: api.LevelCrit, What: s.Sentence, Impact: lookupsWithoutQuorum(local) + ", registrations wait",
		Runbook: "NoQuorum",
	}
	if s.State == api.StateStarting && HasJustStarted(local) {
		f.Level = api.LevelWarn
	}
	switch serving := peerNames(s.Peers, func(p api.PeerStatus) bool { return isServing(p) && p.ID != local.ID }); {
	case tlsAdvice(s) != "":
		f.Next = tlsAdvice(s)
	case historyAdvice(s) != "":
		f.Next = historyAdvice(s)
	case isOutsideCluster(s):
		f.Impact = "it serves no clients, and knows nothing about the cluster"
		f.Next = "see its log. If the cluster exists already, query one of its members"
	case s.State == api.StateStarting:
		f.Next = waitForStart
	case serving != "":
		f.Next = fmt.Sprintf("look at the log and the network of %s: the cluster works at %s", s.SeenBy, serving)
	default:
		f.Next = "start the missing peers. If they run, query them too, and fix the network between them. " +
			"If they are lost for good, see docs/recovery.md"
	}
	return f
}

// checkVoterShortage reports a cluster that is smaller than it was set up, as after a recovery. The peers of a cluster
// that was scaled down keep the old setting until they restart, so it is only a note if a failure is still tolerated.
func checkVoterShortage(f Facts, report reportFunc) {
	const minReplicated = 3
	voters, expected := voterShortage(&f.Status)
	if expected == 0 {
		return
	}
	finding := api.Finding{
		What: fmt.Sprintf("the cluster has only %s, but -bootstrap-expect is %d",
			text.Plural(voters, "voter"), expected),
		Impact: "it has less redundancy than it was set up with",
		Next: "add the missing peers; after a recovery, see docs/recovery.md. " +
			"If this size is intended, lower -bootstrap-expect",
	}
	if voters >= minReplicated {
		finding.Level = api.LevelOK
	}
	report(finding)
}

// CheckSize returns a finding if the cluster does not have the expected number of members. Zero allows any.
func CheckSize(s api.Status, expected int) []api.Finding {
	if expected <= 0 {
		return nil
	}
	run := func(f Facts, report reportFunc) {
		if members := CountMembers(f.Status.Peers); members > 0 && members != expected {
			report(api.Finding{
				Level: api.LevelCrit,
				What: text.Count(members, "peer is a member", "peers are members") + ", " +
					text.Count(expected, "is expected", "are expected"),
				Next: "start the missing ones with -join, or correct --expect",
			})
		}
	}
	return rule{name: "expected", run: run, needs: needs{CurrentState}}.evaluate(Facts{Status: s})
}
