package main

import (
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/session"
)

// maxListedTopics limits the length of PeerStatus.Unlisted.
const maxListedTopics = 10

// describeUnlisted returns the number of unlisted topics, and the first of them as the status has them.
func describeUnlisted(all []session.UnlistedTopic) (count int, first []api.UnlistedTopic) {
	for _, u := range all[:min(len(all), maxListedTopics)] {
		first = append(first, api.UnlistedTopic{
			Topic: u.Topic, NSQDs: u.NSQDs, First: u.First, AgeMS: u.Age.Milliseconds(),
			Recent: u.Recent, Relisted: u.Relisted,
		})
	}
	return len(all), first
}
