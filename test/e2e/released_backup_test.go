package e2e_test

import (
	"slices"
	"testing"

	"github.com/lookupd/lookupd/internal/api"
)

// TestReleasedBackupOfRepairs includes oldFormatRelease, because only a lookupctl of a lower format has to skip rows.
func TestReleasedBackupOfRepairs(t *testing.T) {
	t.Parallel()
	testBackupOfRepairs(t, slices.Compact([]string{oldFormatRelease, latestRelease})...)
}

func TestBackupOfOlderReleases(t *testing.T) {
	t.Parallel()
	commits := slices.Clone(olderReleases)
	isTestedAtMerge := func(commit string) bool { return commit == oldFormatRelease }
	testBackupOfRepairs(t, slices.DeleteFunc(commits, isTestedAtMerge)...)
}

// testBackupOfRepairs has each release's lookupctl save and restore a registry with required channels, a gap, a
// pause and a channel that was deleted on an nsqd. A restored channel is not required, because it may be a host's own.
func testBackupOfRepairs(t *testing.T, commits ...string) {
	w := newWorld(t)
	c := w.cluster(1, repairFlag)
	source := c.Peers[0]
	deleteChannelsOnAnNSQD(t, w, c)
	blockRepairs(t, w, c)
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			w, lookupctl := newWorld(t), releaseOf(t, commit, "lookupctl")
			target := w.cluster(1).Peers[0]
			n := w.nsqd("nsqd", target.TCPAddress())
			mustPost(t, n.url("/topic/create?topic=orders"))
			mustPost(t, n.url("/channel/create?topic=orders&channel=audit"))
			waitChannel(t, target, "orders", "audit")

			w.mustShell(lookupctl + " snapshot save backup -a " + source.HTTPAddress())
			w.mustShell(lookupctl + " snapshot inspect backup")
			w.mustShell(lookupctl + " snapshot restore backup -y -a " + target.HTTPAddress())
			for _, topic := range []string{"orders", "one", "all"} {
				if got := channels(t, target, topic); !slices.Equal(got, repairedChannels) {
					t.Errorf("topic %s has the channels %q", topic, got)
				}
			}
			var topic api.TopicState
			must(t, getJSON(within(t, patience), target, "/v1/topics/orders", &topic))
			if len(topic.Producers) != 1 || len(topic.MissingChannels) > 0 {
				t.Errorf("got %+v, want one nsqd that lacks nothing", topic)
			}
		})
	}
}
