package main

import (
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestEventsSayHowFarBackTheyReach(t *testing.T) {
	now := time.Date(2026, 1, 10, 12, 0, 0, 0, time.UTC)
	h := api.History{ReachesBack: now.Add(-time.Minute).UnixMilli(), PeopleReachBack: now.Add(-3 * day).UnixMilli()}
	const days = "2026-01-07 12:00:00 (3d ago)"
	const both = "back to 2026-01-10 11:59:00 (60s ago), and for changes by people to " + days
	for got, want := range map[string]string{
		describeReach(h, time.Hour, false, now):             both,
		describeReach(h, time.Hour, true, now):              "The history reaches back to " + days + ".",
		describeReach(api.History{}, time.Hour, false, now): "unknown how far back",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in %q", want, got)
		}
	}
}

func TestEventsAttributeTheLeadersChangesToLookupd(t *testing.T) {
	rows := historyTable([]api.PastChange{
		{Kind: registry.PeerRemoved, Member: "c", Count: 1, By: "10.0.0.1"},
		{Kind: registry.PeerJoined, Member: "c", Count: 1},
		{Kind: registry.ChannelsRepaired, Topic: "t", Count: 3},
		{Kind: registry.ChannelsRepaired, Topic: "t", NSQD: "n:1", Count: 1},
		{Kind: registry.NSQDUndrained, NSQD: "n:1", Count: 1, By: "10.0.0.1"},
		{Kind: registry.NSQDDrained, NSQD: "n:1", Count: 2},
		{Kind: registry.NSQDUndrained, NSQD: "n:1", Count: 1},
	}).Rows
	for i, want := range [][2]string{
		{"drain of nsqd n:1 ended", "lookupd"},
		{"nsqd n:1 is drained (2 times)", "lookupd"},
		{"nsqd n:1 is in use again", "10.0.0.1"},
		{"channels of topic t created on nsqd n:1", "lookupd"},
		{"channels of topic t created on an nsqd, and 2 more", "lookupd"},
		{"peer c joined", "lookupd"},
		{"peer c removed", "10.0.0.1"},
	} {
		if rows[i][1] != want[0] || rows[i][2] != want[1] {
			t.Errorf("got %q, want %q", rows[i], want)
		}
	}
}
