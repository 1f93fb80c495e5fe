package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/session"
)

func TestStatusCountsAllUnlistedTopicsAndListsTheFirst(t *testing.T) {
	t.Parallel()
	var all []session.UnlistedTopic
	for i := range maxListedTopics + 5 {
		all = append(all, session.UnlistedTopic{
			Topic: fmt.Sprint("t", i), NSQDs: 2, First: "n:1", Age: 7 * time.Second, Relisted: true,
		})
	}
	want := api.UnlistedTopic{Topic: "t0", NSQDs: 2, First: "n:1", AgeMS: 7000, Relisted: true}
	if count, first := describeUnlisted(all); count != len(all) || len(first) != maxListedTopics || first[0] != want {
		t.Errorf("got %d topics: %+v", count, first)
	}
}
