package why_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/nsqstats"
	"github.com/lookupd/lookupd/internal/testutil"
	"github.com/lookupd/lookupd/registry"
)

// withoutChannels returns the nsqd n:1, on which three messages wait in topic "t".
func withoutChannels(paused bool) why.NSQD {
	n := sampled("n:1", nsqstats.Channel{}, nsqstats.Channel{})
	n.Last.Topics, n.HTTPAddress = []nsqstats.Topic{{Name: "t", Depth: 3, Paused: paused}}, "mapped:2"
	n.First = n.Last
	return n
}

func TestWhyAttributesAPauseToTheRepair(t *testing.T) {
	t.Parallel()
	const undo = "curl -X POST 'http://mapped:2/topic/unpause?topic=t'"
	pause := func(topic, host string, state api.PauseState) api.PauseGroup {
		return api.PauseGroup{
			NSQD: registry.ProducerID(host + ":1"), HTTPAddress: host + ":2", Connected: host == "n", State: state,
			Topics: 1, First: []string{topic},
		}
	}
	for name, test := range map[string]struct {
		pause           api.PauseGroup
		paused          bool
		causes, command string
	}{
		"stuck":            {pause("t", "n", api.PauseStuck), true, "repair_paused", undo},
		"in progress":      {pause("t", "n", api.PauseRepairing), true, "repair_paused", ""},
		"unpaused by hand": {pause("t", "n", api.PauseStuck), false, "no_channel", ""},
		"of another topic": {pause("u", "n", api.PauseStuck), true, "topic_paused no_channel", undo},
		"on a departed nsqd": {
			pause("t", "m", api.PauseStuck), false, "repair_paused no_channel",
			"curl -X POST 'http://m:2/topic/unpause?topic=t'",
		},
	} {
		for _, topic := range []string{"", "t"} {
			d := why.Diagnose(why.Evidence{
				Name: registry.Name{Topic: topic}, Now: time.Now(), NSQDs: []why.NSQD{withoutChannels(test.paused)},
				Status: api.Status{ChannelRepair: api.ChannelRepair{Pauses: []api.PauseGroup{test.pause}}},
			})
			if causesOf(d) != test.causes || d.Findings[0].Command != test.command {
				t.Errorf("%s, topic %q: got %+v", name, topic, d.Findings)
			}
		}
	}
}

func TestWhyClosesAGapWithoutLosingMessages(t *testing.T) {
	t.Parallel()
	const (
		curl   = "curl -fsS --fail-early -X POST "
		create = "'http://mapped:2/channel/create?channel=c&topic=t' 'http://mapped:2/channel/create?channel=d&topic=t'"

		whilePaused = curl + "'http://mapped:2/topic/pause?topic=t' " + create +
			" 'http://mapped:2/topic/unpause?topic=t'"
	)
	for name, test := range map[string]struct {
		selected, gapIn string
		paused          bool
		want            string
	}{
		"one topic":                 {"t", "t", false, whilePaused},
		"channels created later":    {"t", "u", false, whilePaused},
		"an operator's pause stays": {"t", "t", true, curl + create},
		"all topics":                {"", "t", false, "lookupctl why t"},
		"no gap in this topic":      {"", "u", false, ""},
	} {
		e := why.Evidence{
			Name: registry.Name{Topic: test.selected}, NSQDs: []why.NSQD{withoutChannels(test.paused)},
			Status: *testutil.HealthyStatus(),
		}
		e.Status.Gaps = []api.GapGroup{{NSQD: "n:1", Topics: 1, First: []string{test.gapIn}}}
		if test.selected != "" {
			e.Topic = &api.TopicState{Channels: []string{"c", "d", "e#ephemeral"}}
		}
		findings := why.Diagnose(e).Findings
		f := findings[len(findings)-1]
		if f.Cause != why.CauseNoChannel || f.Command != test.want ||
			strings.Contains(f.Next, "a consumer should be running") != (test.want == "") {
			t.Errorf("%s: got %+v", name, f)
		}
		if first := findings[0]; test.paused && !strings.HasPrefix(first.Next, "First create all its channels") {
			t.Errorf("%s: the advice would unpause the topic before it has its channels: %+v", name, first)
		}
	}
}

func TestNewPauseIsInconclusive(t *testing.T) {
	t.Parallel()
	running, paused := withoutChannels(false).Last, withoutChannels(true).Last
	if !why.Inconclusive(running, paused, "") || why.Inconclusive(paused, paused, "") {
		t.Error("want another sample only if the pause is new")
	}
}

func TestWhyLeavesAHiddenNSQDToTheRepair(t *testing.T) {
	t.Parallel()
	n := withoutChannels(false)
	n.Topics = map[string]registry.NSQDState{"t": registry.IsRepairing}
	findings := why.Diagnose(why.Evidence{
		Name: registry.Name{Topic: "t"}, NSQDs: []why.NSQD{n}, Status: *testutil.HealthyStatus(),
		Topic: &api.TopicState{Channels: []string{"c", "d"}},
	}).Findings
	if len(findings) != 1 || findings[0].Level != api.LevelUnknown || findings[0].Command != "" {
		t.Errorf("got %+v", findings)
	}
}

func TestWhyShowsNoNegativeAge(t *testing.T) {
	t.Parallel()
	e := why.Evidence{Now: time.Now(), Status: *testutil.HealthyStatus()}
	left := e.Now.Add(time.Hour)
	e.History = []api.PastChange{{Kind: registry.NSQDRemoved, NSQD: "n:1", At: left.UnixMilli(), Count: 1}}
	findings := why.Diagnose(e).Findings
	want := "left at " + left.Format(time.DateTime) + ", without"
	if !slices.ContainsFunc(findings, func(p why.Problem) bool { return strings.Contains(p.What, want) }) {
		t.Errorf("got %+v, want %q", findings, want)
	}
}
