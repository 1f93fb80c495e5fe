package session_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/registry"
	"github.com/lookupd/lookupd/session"
	"github.com/lookupd/lookupd/store"
)

// nsqd deletes a tombstoned topic, and another peer is slow to withdraw it.
func TestTombstoneEndsWhenNSQDCreatesItsTopicAgain(t *testing.T) {
	for what, tt := range map[string]struct {
		pause                        time.Duration
		recreates, tombstones, stays bool
	}{
		"at once":             {recreates: true},
		"after the commit":    {pause: 2 * time.Second, recreates: true},
		"not at all":          {stays: true},
		"and is hidden again": {recreates: true, tombstones: true, stays: true},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
				accept(t, c, name{"t", ""})
				time.Sleep(5 * time.Second)
				id := registry.SessionID{Node: other, Epoch: 1, Seq: 1}
				tombstone := registry.Tombstone{Topic: "t", Node: "h:4151"}
				f.commit(registry.OpenSession{Session: id, Producer: producer("h")},
					registry.Register{Session: id, Producer: c.Producer(), Topic: "t"}, tombstone)
				check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
				if time.Sleep(tt.pause); tt.recreates {
					accept(t, c, name{"t", ""})
				}
				if tt.tombstones {
					f.commit(tombstone)
				}
				time.Sleep(time.Second)
				f.look(func(v *store.View) {
					if stays := v.TombstonedAt("t", c.Producer()) != 0; stays != tt.stays {
						t.Errorf("the tombstone stays: %v", stays)
					}
				})
			})
		})
	}
}
