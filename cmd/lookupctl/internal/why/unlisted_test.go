package why_test

import (
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/why"
	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
)

// The command must be safe to interrupt, so it may not disconnect the nsqd from the peers.
func TestWhyRelistsATopicWithLookupctl(t *testing.T) {
	t.Parallel()
	for cause, history := range map[string][]api.PastChange{
		"topic_deleted": {{Kind: registry.TopicDeleted, Topic: "t"}}, "topic_unregistered": nil,
	} {
		nsqd := sampled("a:1", consumed(0, 5), consumed(0, 9))
		nsqd.Topics = nil
		d := why.Diagnose(why.Evidence{NSQDs: []why.NSQD{nsqd}, History: history})
		if causesOf(d) != cause || d.Findings[0].Command != "lookupctl topic create t" {
			t.Errorf("%s: got %+v", cause, d.Findings)
		}
	}
}
