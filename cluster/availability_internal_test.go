package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestPeerIsUnavailableWhileCommitIsOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commitTimeout = 3 * time.Second
		a := newAvailability()
		if err := a.Serving(); !errors.Is(err, ErrNotReady) || a.UnavailableFor() == 0 {
			t.Fatalf("at the start: %v for %v", err, a.UnavailableFor())
		}
		a.starting.clear()

		done := a.writes.setAfter(commitTimeout, errCommitTimeout)
		time.Sleep(commitTimeout / 2)
		if err := a.Serving(); err != nil {
			t.Fatalf("before the timeout: %v", err)
		}
		time.Sleep(commitTimeout)
		if err := a.Serving(); !errors.Is(err, ErrNoQuorum) || a.UnavailableFor() != commitTimeout*3/2 {
			t.Fatalf("after the timeout: %v for %v", err, a.UnavailableFor())
		}
		done()

		a.writes.setAfter(commitTimeout, errCommitTimeout)()
		time.Sleep(2 * commitTimeout)
		if err := a.Serving(); err != nil || a.UnavailableFor() != 0 {
			t.Fatalf("after both commits: %v for %v", err, a.UnavailableFor())
		}
	})
}

func TestEachConditionKeepsAPeerFromServing(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		n := newIdleFollower(t)
		for name, c := range map[string]*condition{
			"starting": &n.starting, "disk full": &n.diskFull, "stuck": &n.stuck,
			"reads": &n.reads, "writes": &n.writes,
		} {
			cause := errors.New(name)
			c.set(cause, time.Hour)
			c.set(cause, 0) // This must not restart the outage.
			if err := n.Serving(); !errors.Is(err, cause) || n.UnavailableFor() < time.Hour {
				t.Errorf("%s: Serving() = %v for %v", name, err, n.UnavailableFor())
			}
			if !n.report(brief).Unavailable {
				t.Errorf("%s: the peer tells others that it serves", name)
			}
			c.clear()
		}
	})
}
