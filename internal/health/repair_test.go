package health_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// repairSource is a registry with gaps and repairs.
type repairSource struct {
	gaps      []registry.ChannelGap
	repairs   []registry.Repair
	leftovers []registry.Leftover
}

func (s repairSource) ChannelGaps(skip func(at int64) bool, limit int) []registry.ChannelGap {
	gaps := slices.DeleteFunc(slices.Clone(s.gaps), func(g registry.ChannelGap) bool { return skip(g.At) })
	return gaps[:min(limit, len(gaps))]
}

func (s repairSource) Repairs() []registry.Repair { return slices.Clone(s.repairs) }

func (s repairSource) Leftovers() []registry.Leftover { return s.leftovers }

// status returns the status of a healthy cluster with this registry. The flags are those of the peers a, b and c.
func (s repairSource) status(flags ...bool) *api.Status {
	status := testutil.HealthyStatus()
	status.ChannelRepair = health.SummarizeRepairs(s, health.Clock{Now: time.Now()})
	for i, flag := range flags {
		status.Peers[i].RepairChannels = &flag
	}
	return status
}

func gap(topic string, nsqd registry.ProducerID, age time.Duration) registry.ChannelGap {
	return registry.ChannelGap{Topic: topic, NSQD: nsqd, At: time.Now().Add(-age).UnixMilli()}
}

func pause(topic, host string, age time.Duration, connected bool) registry.Repair {
	return registry.Repair{
		Topic: topic, NSQD: registry.ProducerInfo{BroadcastAddress: host, TCPPort: 1, HTTPPort: 2},
		Connected: connected, Pausing: true, PausingAt: time.Now().Add(-age).UnixMilli(),
	}
}

func findingsOf(s *api.Status, rule string) []api.Finding {
	return slices.DeleteFunc(checkStatus(s).Findings, func(f api.Finding) bool { return f.Rule != rule })
}

func TestGapFindingSaysWhyThereWasNoRepair(t *testing.T) {
	t.Parallel()
	all := []bool{true, true, true}
	for name, test := range map[string]struct {
		flags      []bool
		failure    string
		repairing  bool
		unverified registry.ProducerID
		want       string
	}{
		"no flag": {
			flags: []bool{false, false, false}, unverified: "n:1",
			want: "lookupd repairs at most the new topics of a starting nsqd",
		},
		"the default repair failed": {
			flags: []bool{false, false, false}, failure: "timeout", want: "(timeout), and lookupd does not retry it",
		},
		"some peers lack it":    {flags: []bool{true, false, false}, want: "set -repair-channels on b"},
		"failure":               {flags: all, failure: "status 500", want: "(status 500), and the leader retries"},
		"slow repair":           {flags: all, repairing: true, want: "the repair has not succeeded yet"},
		"unverified":            {flags: all, unverified: "n:1", want: "b cannot verify that it is an nsqd (timeout)"},
		"another is unverified": {flags: all, unverified: "x:1", want: "the repair has not succeeded yet"},
	} {
		g := gap("t", "n:1", time.Minute)
		g.Failure, g.Repairing = test.failure, test.repairing
		s := repairSource{gaps: []registry.ChannelGap{g, gap("young", "m:1", time.Second)}}.status(test.flags...)
		s.Peers[1].Unverified = []api.UnverifiedClient{{Producer: test.unverified, Reason: "timeout"}}
		found := findingsOf(s, "gaps")
		if f := found[0]; len(found) != 1 || f.Level != api.LevelWarn || f.Subject != "n:1" ||
			!strings.HasPrefix(f.What, "n:1 has none of the channels of topic t; ") ||
			!strings.Contains(f.What, test.want) ||
			!strings.Contains(f.Next, "pause the topic") || f.Command != "lookupctl why t" {
			t.Errorf("%s: got %+v, want one warning with %q", name, found, test.want)
		}
	}
}

// An nsqd waits for no commit, so only the coverage shows that it is unreachable.
func TestGapFindingNamesThePeerThatCannotReachTheNSQD(t *testing.T) {
	t.Parallel()
	s := repairSource{gaps: []registry.ChannelGap{gap("t", "n:1", time.Hour)}}.status(true, true, true)
	s.Peers[1].Coverage = &api.RepairCoverage{First: []api.UnreachableNSQD{{Producer: "n:1", Reason: "timeout"}}}
	if found := findingsOf(s, "gaps"); len(found) != 1 || !strings.Contains(found[0].What, "b cannot reach it") {
		t.Errorf("got %+v", found)
	}
}

func TestGapBesideOtherChannelsHasItsOwnFinding(t *testing.T) {
	t.Parallel()
	partial := gap("u", "n:1", time.Minute)
	partial.Channel = "c"
	source := repairSource{gaps: []registry.ChannelGap{gap("t", "n:1", time.Hour), partial}}
	found := findingsOf(source.status(false, false, false), "gaps")
	if len(found) != 2 || !strings.HasPrefix(found[1].What, "n:1 lacks channel c of topic u; without -repair") ||
		found[1].Command != "lookupctl channel create --nsqd=n:1 u c" {
		t.Errorf("got %+v", found)
	}
}

func TestPauseFindingDependsOnAgeAndConnection(t *testing.T) {
	t.Parallel()
	const undo = "curl -X POST 'http://$(IP):2/topic/unpause?topic=t%23ephemeral'"
	for _, test := range []struct {
		age       time.Duration
		connected bool
		level     api.Level
		command   string
	}{
		{5 * time.Second, true, api.LevelOK, ""},
		{11 * time.Second, true, api.LevelCrit, undo},
		{23 * time.Hour, false, api.LevelCrit, undo},
		{25 * time.Hour, true, api.LevelCrit, undo},
		{25 * time.Hour, false, api.LevelOK, undo},
	} {
		notPausing := registry.Repair{Topic: "other", Connected: true}
		pausing := pause("t#ephemeral", "$(IP)", test.age, test.connected)
		s := repairSource{repairs: []registry.Repair{notPausing, pausing}}.status()
		found := findingsOf(s, "pauses")
		if len(found) != 1 || found[0].Level != test.level || found[0].Command != test.command ||
			(s.StuckPauses == 1) != (test.level == api.LevelCrit) {
			t.Errorf("%+v: got %d stuck, %+v", test, s.StuckPauses, found)
		}
	}
}

func TestRepairStatusIsBounded(t *testing.T) {
	t.Parallel()
	var source repairSource
	for i := range 12 {
		source.repairs = append(source.repairs, pause("t", fmt.Sprint("away", i), 48*time.Hour, false))
		for j := range 1000 {
			topic, host := fmt.Sprint("t", j), fmt.Sprint("n", i)
			source.gaps = append(source.gaps, gap(topic, registry.ProducerID(host), time.Hour))
			source.repairs = append(source.repairs, pause(topic, host, time.Hour, true))
		}
	}
	s := source.status()
	if s.ChannelGaps != 10_000 || len(s.Gaps) != 10 || s.Gaps[0].Topics != 1000 || len(s.Gaps[0].First) != 100 {
		t.Errorf("%d gaps in %d groups, the first of which is %+v", s.ChannelGaps, len(s.Gaps), s.Gaps[0])
	}
	// The nsqds that are gone must not displace those that need attention.
	found := findingsOf(s, "pauses")
	if len(found) != 11 || found[10].What != "and 2000 more topics, on other nsqds" ||
		strings.Count(found[0].Command, "/unpause") != 100 || !strings.HasSuffix(found[0].Advice, "For the first 100") {
		t.Errorf("%d findings, the first of which is %+v", len(found), found[0])
	}
}

func TestPeersMustAgreeOnRepair(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		flags []bool
		want  api.Level
	}{
		{[]bool{true, true, true}, api.LevelOK},
		{[]bool{false, false, false}, api.LevelOK},
		{[]bool{true, true}, api.LevelOK},
		{[]bool{true, false, true}, api.LevelWarn},
	} {
		if f := findingsOf(repairSource{}.status(test.flags...), "settings")[0]; f.Level != test.want {
			t.Errorf("%v: got %+v", test.flags, f)
		}
	}
}

func TestSkippedChannelsAreCriticalUnlessRepaired(t *testing.T) {
	t.Parallel()
	unrepaired := repairSource{gaps: []registry.ChannelGap{gap("t", "n:1", time.Minute)}}
	for name, test := range map[string]struct {
		status *api.Status
		want   api.Level
	}{
		"repaired":           {repairSource{}.status(true, true, true), api.LevelWarn},
		"a peer has no flag": {repairSource{}.status(true, false, true), api.LevelCrit},
		"a gap remains":      {unrepaired.status(true, true, true), api.LevelCrit},
	} {
		for i := range test.status.Peers {
			test.status.Peers[i].WithoutChannels = []registry.ProducerID{"n:1"}
		}
		if f := findingsOf(test.status, "channels")[0]; f.Level != test.want {
			t.Errorf("%s: got %+v", name, f)
		}
	}
}

func TestDisplacedPauseGetsNoCommandForTheOtherHost(t *testing.T) {
	g := api.PauseGroup{
		NSQD: "n:4150", HTTPAddress: "n:4151", Hostname: "c0ffee", Displaced: true, State: api.PauseStuck,
		Topics: 1, First: []string{"orders"},
	}
	f := health.DescribePause(&api.Status{}, g, time.Now())
	if f.Level != api.LevelCrit || f.Command != "" || !strings.Contains(f.What, "c0ffee") {
		t.Errorf("got %+v", f)
	}
}

func TestSharedAddressGetsNoCommand(t *testing.T) {
	g := api.PauseGroup{NSQD: "n:4150", Connected: true, State: api.PauseStuck, Topics: 1, First: []string{"orders"}}
	for failure, hasCommand := range map[string]bool{"timeout": true, api.SharedAddressReason + ": detail": false} {
		failed := gap("orders", g.NSQD, time.Minute)
		failed.Failure = failure
		s := repairSource{gaps: []registry.ChannelGap{failed}}.status()
		f := health.DescribePause(s, g, time.Now())
		if (f.Command != "") != hasCommand || (f.ManualSteps == "") != hasCommand {
			t.Errorf("after %q: got %+v", failure, f)
		}
	}
}

func TestPauseAdviceHasThePruneThatForgetsIt(t *testing.T) {
	t.Parallel()
	for want, leftAt := range map[string]int64{
		"(lookupctl prune --older-than=5m orders)":  time.Now().Add(-5*time.Minute - 10*time.Second).UnixMilli(),
		"(lookupctl prune --older-than=1ms orders)": time.Now().Add(time.Minute).UnixMilli(), // The clocks differ.
		"(lookupctl prune --unknown orders)":        0,
	} {
		status := repairSource{
			repairs: []registry.Repair{pause("orders", "n", time.Hour, false)},
			leftovers: []registry.Leftover{
				{Topic: "orders", NSQD: "n:1", LeftAt: leftAt},
				{Topic: "orders", NSQD: "other:1", LeftAt: 1},
				{Topic: "other", NSQD: "n:1", LeftAt: 1},
			},
		}.status()
		if f := health.DescribePause(status, status.Pauses[0], time.Now()); !strings.Contains(f.Next, want) {
			t.Errorf("got %q, want %q", f.Next, want)
		}
	}
}

func TestPeersMustAgreeOnTheRepairOfStartingNSQDs(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		repairChannels bool
		starting       *bool // starting is the setting of the peer c.
		want           api.Level
	}{
		"same":                       {false, new(true), api.LevelOK},
		"different":                  {false, new(false), api.LevelWarn},
		"earlier release":            {false, nil, api.LevelOK},
		"-repair-channels overrides": {true, new(false), api.LevelOK},
	} {
		s := repairSource{}.status(test.repairChannels, test.repairChannels, test.repairChannels)
		s.Peers[2].RepairStarting = test.starting
		if found := findingsOf(s, "settings"); len(found) != 1 || found[0].Level != test.want {
			t.Errorf("%s: got %+v", name, found)
		}
	}
}

func TestGapFindingNamesThePeersThatRepairNoStartingNSQD(t *testing.T) {
	t.Parallel()
	s := repairSource{gaps: []registry.ChannelGap{gap("t", "n:1", time.Hour)}}.status(false, false, false)
	s.Peers[2].RepairStarting = new(false)
	if f := findingsOf(s, "gaps")[0]; !strings.HasSuffix(f.What, "; -repair-starting-nsqds is off on c") {
		t.Errorf("got %+v", f)
	}
}

func TestOnePeerSufficesToFindASharedAddress(t *testing.T) {
	t.Parallel()
	s := testutil.HealthyStatus()
	s.Peers[0].Coverage.First = []api.UnreachableNSQD{{Producer: "n:1", Reason: "timeout"}, {Producer: "other:1"}}
	s.Peers[1].Coverage.First = []api.UnreachableNSQD{{Producer: "n:1", Reason: "any words", Shared: true}}
	if !health.HasSharedAddress(s, "n:1") || health.HasSharedAddress(s, "other:1") {
		t.Error("only n:1 has a shared address")
	}
}
