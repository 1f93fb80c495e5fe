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
		pause time.Duration
		// The tombstone is set before the UNREGISTER, between that and the REGISTER, or after the REGISTER.
		before, between, after bool
		recreates, stays       bool
	}{
		"at once":                {before: true, recreates: true},
		"after the commit":       {before: true, pause: 10 * time.Second, recreates: true},
		"not at all":             {before: true, stays: true},
		"and is hidden again":    {before: true, recreates: true, after: true, stays: true},
		"after a late tombstone": {between: true, recreates: true},
		"after two tombstones":   {before: true, between: true, recreates: true},
		"first at another peer":  {before: true, pause: 10 * time.Second, between: true, recreates: true, stays: true},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(t *testing.T, f *fake) {
				c := openSession(t, startManager(t, session.Config{Cluster: f, Verifier: &httpPort{}}), "h")
				accept(t, c, name{"t", ""})
				time.Sleep(5 * time.Second)
				id := registry.SessionID{Node: other, Epoch: 1, Seq: 1}
				tombstone := registry.Tombstone{Topic: "t", Node: "h:4151"}
				f.commit(registry.OpenSession{Session: id, Producer: producer("h")},
					registry.Register{Session: id, Producer: c.Producer(), Topic: "t"})
				if tt.before {
					f.commit(tombstone)
				}
				check(t, "unregister", func() error { return c.Unregister("t", "") }, session.ErrAccepted, 0)
				if time.Sleep(tt.pause); tt.between {
					f.commit(tombstone)
				}
				if tt.recreates {
					accept(t, c, name{"t", ""})
					accept(t, c, name{"t", "c"})
				}
				if tt.after {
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
