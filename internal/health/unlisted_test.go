package health_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/internal/health"
	"github.com/lookupd/lookupd/internal/testutil"
)

// withUnlisted returns a healthy status in which each of the first peers reports one of the lists.
func withUnlisted(lists ...[]api.UnlistedTopic) *api.Status {
	s := testutil.HealthyStatus()
	for i, list := range lists {
		s.Peers[i].UnlistedTopics, s.Peers[i].Unlisted = len(list), list[:min(len(list), 10)]
	}
	return s
}

func topicFindings(s *api.Status) []api.Finding {
	return slices.DeleteFunc(checkStatus(s).Findings, func(f api.Finding) bool { return f.Rule != "topics" })
}

func TestUnlistedTopicIsReportedWithTheCommandThatUndoesIt(t *testing.T) {
	const passed = "ok no topic has lost its last nsqd unexpectedly []"
	one := api.UnlistedTopic{Topic: "orders", NSQDs: 1, First: "n:1", AgeMS: 6000}
	two, recent, relisted, dashed := one, one, one, one
	two.NSQDs, recent.Recent, relisted.Relisted, dashed.Topic = 2, true, true, "-t"
	for name, tt := range map[string]struct {
		lists [][]api.UnlistedTopic
		want  string
	}{
		"nothing":                       {nil, passed},
		"nsqadmin may still be at work": {[][]api.UnlistedTopic{{recent}, {recent}}, passed},
		"every peer reports it": {
			[][]api.UnlistedTopic{{one}, {one}, {one}},
			"warn topic orders was deleted in lookupd, but is still on at least 1 nsqd, such as n:1 " +
				"[lookupctl topic create orders]",
		},
		"the peers have different nsqds": {
			[][]api.UnlistedTopic{{one}, {two}, {recent}},
			"warn topic orders was deleted in lookupd, but is still on at least 2 nsqds, such as n:1 " +
				"[lookupctl topic create orders]",
		},
		"it is being undone": {
			[][]api.UnlistedTopic{{relisted}},
			"warn topic orders was deleted in lookupd, but is still on at least 1 nsqd, such as n:1 " +
				"[]",
		},
		"the name looks like a flag": {
			[][]api.UnlistedTopic{{dashed}},
			"warn topic -t was deleted in lookupd, but is still on at least 1 nsqd, such as n:1 " +
				"[lookupctl topic create -- -t]",
		},
	} {
		var got []string
		for _, f := range topicFindings(withUnlisted(tt.lists...)) {
			got = append(got, fmt.Sprintf("%s %s [%s]", f.Level, f.What, f.Command))
		}
		if !slices.Equal(got, []string{tt.want}) {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}

func TestUnlistedFindingsAreBounded(t *testing.T) {
	var many []api.UnlistedTopic
	for i := range 25 {
		many = append(many, api.UnlistedTopic{Topic: fmt.Sprint("t", i), NSQDs: 1, First: "n:1"})
	}
	found := topicFindings(withUnlisted(many, many[20:]))
	if len(found) != 11 || found[10].What != "nsqds still have at least 15 more deleted topics" {
		t.Errorf("%+v", found)
	}
	for i := range many[1:] {
		many[1+i].Recent = true
	}
	if found := topicFindings(withUnlisted(many)); len(found) != 1 || found[0].Command != "lookupctl topic create t0" {
		t.Errorf("one old deletion and many recent ones: %+v", found)
	}
}

func TestUnlistedTopicsOfAPeerThatCannotServeAreIgnored(t *testing.T) {
	s := withUnlisted(nil, nil, []api.UnlistedTopic{{Topic: "orders", NSQDs: 1, First: "n:1"}})
	s.Peers[2].Serving = new(false)
	health.Summarize(s, health.LocalPeer{Ready: true})
	found := topicFindings(s)
	if len(found) != 1 || found[0].Level != api.LevelUnknown || s.Peers[2].UnlistedTopics != 0 {
		t.Errorf("%+v", found)
	}
}

func TestUnlistedTopicsAreRedacted(t *testing.T) {
	s := withUnlisted([]api.UnlistedTopic{{Topic: "secret", NSQDs: 1, First: "secret:1"}})
	status, check := health.RedactStatus(*s), health.RedactCheck(checkStatus(s))
	shown, err := json.Marshal([]any{status, check})
	if err != nil || strings.Contains(string(shown), "secret") {
		t.Errorf("%v: %s", err, shown)
	}
	warns := func(f api.Finding) bool { return f.Rule == "topics" && f.Level == api.LevelWarn }
	if status.Peers[0].UnlistedTopics != 1 || !slices.ContainsFunc(check.Findings, warns) {
		t.Errorf("the problem is hidden too: %s", shown)
	}
}
