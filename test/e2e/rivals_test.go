package e2e_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lookupd/lookupd/internal/testutil"
)

// strangerFrom is an address that no good client has.
const strangerFrom = "127.66.0.1"

// A script registers topics from one address, on one connection after the other. It does
// not fill the registry. When that is full for another reason, operators are told, a backup can be
// put back, and an nsqd that waited gets its topic.
func TestFullRegistry(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.cluster(3, "-max-registrations=1000") // 100 topics, 25 at once from one address
	n := w.nsqd("nsqd", c.Peers[0].TCPAddress(), c.Peers[1].TCPAddress(), c.Peers[2].TCPAddress())
	offered := func(topics ...string) func(context.Context) error {
		return func(ctx context.Context) error {
			for _, topic := range topics {
				if err := has(ctx, c.Peers, topic, n.id()); err != nil {
					return err
				}
			}
			return nil
		}
	}
	n.publish(t, "mine", "x")
	eventually(t, offered("mine"))
	backup := w.dir + "/backup"
	if out, code := served(t, nil, "snapshot", "save", backup, "-a", c.Peers[0].HTTPAddress()); code != 0 {
		t.Fatal(out)
	}

	began, accepted := time.Now(), 0
	for i := 0; i < 2 && accepted == 25*i; i++ { // one connection may declare 25; a slow machine takes them all
		s, err := dialFrom(t.Context(), net.ParseIP(strangerFrom), c.Peers[0].TCPAddress())
		if err != nil {
			t.Fatal(err)
		}
		if err := s.identify(fmt.Sprint("stranger-", i), fakePort); err != nil {
			t.Fatal(err)
		}
		for j := 0; j < 25 && s.commit(within(t, patience), fmt.Sprintf("REGISTER junk-%d-%d\n", i, j)) == nil; j++ {
			accepted++
		}
		_ = s.Close() // so that nothing of his waits
	}
	if most := 25 + 10*time.Since(began).Seconds(); accepted < 25 || float64(accepted) > most {
		t.Errorf("%d topics of one address were accepted, want at most %.0f", accepted, most)
	}
	n.publish(t, "since", "x")
	eventually(t, offered("since"))

	for _, p := range c.Peers { // each, since the states of some may lag and let one more pass; 503 is a slow machine's
		for i, status := 0, 200; status != 507; i++ {
			create := p.URL(fmt.Sprintf("/topic/create?topic=more-%s-%d", p.Name(), i))
			response, err := testutil.Operator.Post(create, "", nil) // Only an admin may create names this fast.
			must(t, err)
			must(t, response.Body.Close())
			if status = response.StatusCode; !slices.Contains([]int{200, 503, 507}, status) || i > 200 {
				t.Fatalf("topic %d: %d %s", i, status, response.Header.Get("X-Lookupd-Error"))
			}
		}
	}
	n.publish(t, "late", "x")
	eventually(t, func(ctx context.Context) error {
		for _, p := range c.Peers {
			if metric(t, p, "lookupd_declared_pending") == 0 {
				return fmt.Errorf("nothing waits on %s", p.Name())
			}
			_, body, err := p.Get(ctx, "/v1/check")
			if err != nil {
				return err
			}
			if !strings.Contains(string(body), " of at most 100 topics are in use") {
				return fmt.Errorf("%s does not warn: %s", p.Name(), body)
			}
		}
		return nil
	})
	out, code := served(t, nil, "snapshot", "restore", backup, "--replace", "--yes", "-a", c.Peers[1].HTTPAddress())
	if code != 0 || !strings.Contains(out, "Kept: 1 name not in the file") {
		t.Errorf("restore: %d %s", code, out)
	}
	eventually(t, offered("late", "mine", "since"))
	if all, err := topics(within(t, patience), c.Peers[2]); err != nil || !slices.Equal(all, []string{"late", "mine", "since"}) {
		t.Errorf("topics %v %v", all, err)
	}
}
