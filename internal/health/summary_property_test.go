package health_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/internal/text"
	"github.com/lookupd/lookupd/registry"
)

var seedFlag = flag.Uint64("seed", testutil.DefaultSeed, "seed of the random tests; 0 draws a fresh one")

// randomView returns what the first of up to seven peers may observe. The conditions are drawn independently, because
// a peer learns at different times that another is down, that there is no leader, and that it cannot serve.
func randomView(random *rand.Rand) (*api.Status, health.LocalPeer) {
	oneIn := func(n int) bool { return random.IntN(n) == 0 }
	s := &api.Status{ClusterID: "test", SeenBy: "p0"}
	for i := range 1 + random.IntN(7) {
		name := fmt.Sprint("p", i)
		p := api.PeerStatus{Name: name, ID: registry.NodeID(name + "-1"), Role: api.RoleVoter, Health: api.HealthOK}
		if i > 0 && oneIn(5) {
			p.Role, p.NonVoter = api.RoleNonVoter, oneIn(2)
		}
		if i > 0 && oneIn(3) {
			p.Health = api.HealthDown
		} else {
			p.Serving, p.DiskLow = new(!oneIn(8)), new(oneIn(20))
		}
		s.Peers = append(s.Peers, p)
	}
	if leader := &s.Peers[random.IntN(len(s.Peers))]; leader.Role == api.RoleVoter && !oneIn(5) {
		s.Leader, leader.Role = leader.Name, api.RoleLeader
	}
	local := health.LocalPeer{Ready: true}
	if !*s.Peers[0].Serving {
		local.Ready, local.UnavailableFor = !oneIn(4), time.Duration(1+random.IntN(20))*time.Second
		local.OnlyWritesFail = local.Ready && oneIn(4)
	}
	return s, local
}

func TestNoSummaryContradictsItsCounts(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(testutil.Seed(t, *seedFlag), 0))
	for range 3000 {
		s, local := randomView(random)
		health.Summarize(s, local)
		var up, voters, votersUp int
		for _, p := range s.Peers {
			isUp, isVoter := p.Health != api.HealthDown, p.Role != api.RoleNonVoter
			if isUp {
				up++
			}
			if isVoter {
				voters++
			}
			if isUp && isVoter {
				votersUp++
			}
		}
		spare := votersUp - (voters/2 + 1)

		check := checkStatus(s)
		levels, all := map[api.Level]int{}, check.Sentence
		for _, f := range check.Findings {
			levels[f.Level]++
			all += " " + f.What + " " + f.Impact
		}
		says := func(part string) bool { return strings.Contains(all, part) }
		passes := func(rule string) bool {
			isPass := func(f api.Finding) bool { return f.Rule == rule && f.Level == api.LevelOK && !f.IsNote() }
			return slices.ContainsFunc(check.Findings, isPass)
		}
		peerCounts := fmt.Sprintf("%d of %d peers up", up, len(s.Peers))
		hasProblems := levels[api.LevelCrit]+levels[api.LevelWarn] > 0
		problemCounts := fmt.Sprintf(" %d critical, %s.", levels[api.LevelCrit],
			text.Plural(levels[api.LevelWarn], "warning"))

		for contradiction, found := range map[string]bool{
			"miscounts the peers":         !strings.Contains(s.Sentence, peerCounts),
			"is healthy without a peer":   says("Healthy.") && !says("Joining") && up < len(s.Peers),
			"promises too much tolerance": s.Tolerance > max(spare, 0),
			"names another tolerance":     says("can lose") && !says(fmt.Sprint("can lose ", s.Tolerance)),
			"passes without a majority":   spare < 0 && passes("quorum"),
			"passes without a peer":       up < len(s.Peers) && passes("peers"),
			"miscounts the findings":      hasProblems != strings.HasSuffix(check.Sentence, problemCounts),
			"denies a majority":           spare >= 0 && says("not a majority"),
			"awaits a failure that has happened": spare < 0 &&
				(says("one more failure") || says("another failure") || says("one failure fewer")),
		} {
			if found {
				t.Fatalf("with %d of %d voters up, the summary %s: %s", votersUp, voters, contradiction, all)
			}
		}
	}
}
