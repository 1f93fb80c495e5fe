package status

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/internal/api"
	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
)

// countedSessions counts the scans for misconfigured nsqds. Its other methods panic.
type countedSessions struct {
	Sessions
	scans int
}

func (*countedSessions) SharedAddresses() []api.SharedAddress   { return nil }
func (*countedSessions) WithoutChannels() []registry.ProducerID { return nil }

func (s *countedSessions) Waiting() []session.Unverified {
	s.scans++
	return []session.Unverified{{Names: s.scans}}
}

func TestFindingsAreCachedOnlyForManySessions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &Reporter{cfg: Config{Sessions: &countedSessions{}}}
		for i, step := range []struct {
			after          time.Duration
			sessions, scan int
		}{
			{0, 1000, 1},
			{10 * time.Second, 1000, 1},
			{time.Millisecond, 1000, 2},
			{time.Millisecond, 999, 3},
		} {
			time.Sleep(step.after)
			if scan := r.findingsOf(step.sessions).waiting[0].Names; scan != step.scan {
				t.Errorf("step %d: %d sessions got the result of scan %d, want %d", i, step.sessions, scan, step.scan)
			}
		}
	})
}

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
