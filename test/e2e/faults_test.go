package e2e_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/supervisor"
)

func TestLeaderKilledWhileTopicsAppear(t *testing.T) {
	t.Parallel()
	const before, after, newLeaderWithin, againWithin = 20, 60, 8 * time.Second, 2 * time.Second // usually two
	w := newWorld(t)
	c := w.cluster(3)
	n := w.nsqd("nsqd", c.TCPAddresses()...)
	victim := leader(t, c)
	var survivors []*supervisor.Peer
	for _, p := range c.Peers {
		if p != victim {
			survivors = append(survivors, p)
		}
	}
	for i := range before {
		n.publish(t, topicName(i), "x")
	}
	eventually(t, func(ctx context.Context) error { return allRegistered(ctx, survivors[0], n, before) })

	watch := newWatch(t, survivors)
	published := make(chan error, 1)
	go func() { published <- publishTopics(t.Context(), n, watch, before, before+after) }()

	// Kill in the middle of the stream: when the first new topics are in.
	eventually(t, func(ctx context.Context) error { return allRegistered(ctx, survivors[0], n, before+after/4) })
	term := mustStatus(t, survivors[0]).Term
	killed := time.Now()
	if err := victim.Kill(); err != nil {
		t.Fatal(err)
	}
	next := leader(t, c)
	// Two peers that stand for election at the same moment may both fail, and raft repeats it.
	failed := mustStatus(t, next).Term - term - 1
	checkDeadline(t, "the election", time.Since(killed), newLeaderWithin+time.Duration(failed)*againWithin)
	if err := <-published; err != nil {
		t.Fatal(err)
	}
	for _, p := range survivors {
		eventually(t, func(ctx context.Context) error { return allRegistered(ctx, p, n, before+after) })
	}
	report := watch.Stop()
	t.Logf("lookups: %d right, %d refused", report.Right, report.Refused)
	if report.Wrong > 0 || report.Right == 0 {
		t.Errorf("%d lookups wrong: %v", report.Wrong, report.Examples)
	}
}

func topicName(i int) string { return fmt.Sprintf("topic%03d", i) }

// publishTopics makes nsqd create topics, one after another, and has the watch
// ask for each.
func publishTopics(ctx context.Context, n *nsqd, watch *supervisor.Watch, from, to int) error {
	for i := from; i < to; i++ {
		watch.Add(topicName(i))
		status, answer, err := try(ctx, http.MethodPost, n.url("/pub?topic="+topicName(i)), "", "x")
		if err != nil || status != http.StatusOK {
			return fmt.Errorf("publish %s: %d %s %w", topicName(i), status, answer, err)
		}
	}
	return nil
}

// allRegistered returns nil when the first count topics show the nsqd.
func allRegistered(ctx context.Context, p *supervisor.Peer, n *nsqd, count int) error {
	for i := range count {
		if err := hasProducer(ctx, p, topicName(i), n); err != nil {
			return err
		}
	}
	return nil
}

func TestGracefulStop(t *testing.T) {
	t.Parallel()
	const stopWithin = 5 * time.Second
	c := newWorld(t).cluster(3, "-stop-timeout", patience.String())
	old := leader(t, c)
	conn := fakeNSQD(t, without(c.Peers, old)[0].TCPAddress(), "n1.example")
	conn.mustCall(t, "REGISTER orders\n")
	began := time.Now()
	must(t, old.Stop(patience))
	checkDeadline(t, "the shutdown", time.Since(began), stopWithin)
	if code := old.ExitCode(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
	next := leader(t, c)
	t.Logf("stopped and handed over to %s in %v", next.Name(), time.Since(began))
	conn.mustCall(t, "REGISTER more\n")
	got, err := topics(within(t, patience), next)
	if err != nil || !slices.Equal(got, []string{"more", "orders"}) {
		t.Errorf("topics %v %v", got, err)
	}
}
