package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"github.com/lookupd/lookupd/internal/nsqstats"
)

// uncounted is the number of messages that crashWithUncountedMessages leaves on disk.
const uncounted = 50

// crashWithUncountedMessages returns an nsqd that reports depth 0 although the scene's channel has messages on disk.
func (s *scene) crashWithUncountedMessages() *nsqd {
	s.t.Helper()
	n := s.addNSQD("crashed", "-sync-timeout=1h") // The long timeout stands for a kill within the default of 2 s.
	s.queue(0, n)
	must(s.t, n.Stop(patience)) // From now on the channel has a file with its depth, like any that has been in use.
	s.start(n)
	for depth := int64(uncounted); depth <= sceneMemQueue+uncounted; depth += uncounted {
		s.publish(n, uncounted) // A larger batch could overflow to the disk of the topic.
		s.awaitChannel(n, func(c nsqstats.Channel) bool { return c.Depth == depth })
	}
	must(s.t, n.Kill())
	s.awaitListed(0)
	s.start(n)
	s.awaitListed(1)
	s.awaitChannel(n, func(c nsqstats.Channel) bool { return c.Unread() == 0 })
	return n
}

func TestNegativeDepthIsReadAsLowerBound(t *testing.T) {
	t.Parallel()
	s := newScene(t, 1, "-repair-channels")
	s.topic = "orders"
	n := s.crashWithUncountedMessages()
	s.subscribe(n, subscriber{ready: 5})
	eventually(t, func(ctx context.Context) error {
		body, err := get(ctx, fmt.Sprintf("%s:%d", n.host, n.ports.HTTP), "/stats?format=json")
		if err == nil && !strings.Contains(body, `"depth":-5,"backend_depth":-5,"in_flight_count":5`) {
			err = fmt.Errorf("the depth does not cancel the messages in flight: %s", body)
		}
		return err
	})
	for command, want := range map[string]string{
		"nsqd list":         `in use +6\+`,
		"nsqd list -o json": `"unread":6,.*"lower_bound":true`,

		"why --interval=1s orders": `(?s) 6\+ .* 6\+ .*finished nothing .* at least 6 messages wait`,

		"channel delete --everywhere --dry-run orders " + s.channel: "at least 6 messages unread",
	} {
		if out := s.sh("lookupctl " + command); !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s: want %q in:\n%s", command, want, out)
		}
	}
	s.sh("lookupctl channel create orders archive")
	s.await(n, func(t nsqstats.Topic) bool { _, repaired := t.Channel("archive"); return repaired })
}

func TestDrainAfterCrashWaitsForConsumers(t *testing.T) {
	t.Parallel()
	s := newScene(t, 1)
	s.topic = "orders"
	n := s.crashWithUncountedMessages()
	peer := s.cluster.Peers[0]
	drain := "lookupctl -a " + peer.HTTPAddress() + " nsqd drain --wait " + n.id()
	const reason = "for a consumer to read orders/" + sceneChannel

	s.sh("lookupctl nsqd drain " + n.id())
	eventually(t, func(context.Context) error { // The leader logs this where it would otherwise finish the drain.
		log, err := os.ReadFile(peer.LogPath())
		if err == nil && !strings.Contains(string(log), reason) {
			err = errors.New("the leader does not wait for a consumer")
		}
		return err
	})
	silent, err := net.Dial("tcp", n.id()) // --publishers-moved decides by itself only if there is such a connection.
	must(t, err)
	defer silent.Close()
	_, err = silent.Write(nsq.MagicV2)
	must(t, err)
	out, err := s.shell(within(t, patience), drain+" --publishers-moved --timeout=4s")
	if err == nil || !strings.Contains(out, reason) {
		t.Fatalf("got %v, want the drain to wait %s:\n%s", err, reason, out)
	}
	must(t, silent.Close())

	var received atomic.Int64
	s.consumer(nil, func(*nsq.Message) error { received.Add(1); return nil })
	if out := s.mustShell(drain); !strings.Contains(out, "You can stop it") || received.Load() != uncounted {
		t.Errorf("%d of %d messages were read:\n%s", received.Load(), uncounted, out)
	}
}
