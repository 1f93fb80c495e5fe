package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

func TestEventsShowARunAtTheChangeThatItNames(t *testing.T) {
	start := time.Date(2026, 1, 10, 12, 0, 0, 0, time.Local)
	// In these entries, the change with log index N happens N seconds after the start.
	entry := func(kind registry.EventKind, topic string, count int, first, last, recreated uint64) api.PastChange {
		return api.PastChange{
			Kind: kind, Topic: topic, Count: count, FirstIndex: first, Index: last, RecreatedIndex: recreated,
			Began: start.UnixMilli() + int64(first)*1000, At: start.UnixMilli() + int64(last)*1000,
		}
	}
	ofNSQD := func(c api.PastChange) api.PastChange {
		c.NSQD = "n:1"
		return c
	}
	run, deletion := entry(registry.TopicCreated, "a", 3, 1, 5, 0), entry(registry.TopicDeleted, "b", 1, 3, 3, 5)
	for name, test := range map[string]struct {
		changes []api.PastChange
		want    []string
	}{
		"the run hides a creation": {
			[]api.PastChange{run, deletion},
			[]string{
				"12:00:01 topic a created, and 2 more until 12:00:05",
				"12:00:03 topic b deleted, and created again later",
			},
		},
		"the creation has its own line": {
			[]api.PastChange{entry(registry.TopicCreated, "b", 2, 5, 5, 0), deletion},
			[]string{"12:00:03 topic b deleted", "12:00:05 topic b created, and 1 more"},
		},
		"the run of an nsqd names its last change too": {
			[]api.PastChange{
				ofNSQD(entry(registry.NSQDAdded, "", 2, 1, 5, 0)), ofNSQD(entry(registry.NSQDRemoved, "", 1, 3, 3, 0)),
			},
			[]string{"12:00:03 nsqd n:1 removed", "12:00:05 nsqd n:1 added (2 times)"},
		},
	} {
		var got []string
		for _, row := range historyTable(test.changes).Rows {
			got = append(got, strings.TrimPrefix(fmt.Sprint(row[0], " ", row[1]), "2026-01-10 "))
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("%s:\n got %q\nwant %q", name, got, test.want)
		}
	}
}
