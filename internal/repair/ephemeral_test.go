package repair_test

import (
	"testing"
	"time"

	"github.com/lookupd/lookupd/store"
)

func TestUnregisteredEphemeralTopicGoesOnlyIfItsNSQDLacksIt(t *testing.T) {
	const name = "e#ephemeral"
	for what, tt := range map[string]struct{ hasTopic, exiting, stays bool }{
		"deleted":       {},
		"created again": {hasTopic: true, stays: true},
		"shutting down": {exiting: true, stays: true},
	} {
		t.Run(what, func(t *testing.T) {
			run(t, func(w *world) {
				w.setFlag(false)
				n := w.startNSQD("n")
				w.do(func() {
					if n.stopped = tt.exiting; tt.hasTopic {
						n.topics[name] = &topic{channels: map[string]int{"c": 0}}
					}
					w.applyLocked(func(c *store.Change) { c.Register(n.session, n.info().ID(), name, "c") })
					w.applyLocked(func(c *store.Change) { c.Unregister(n.session, n.info().ID(), name, "") })
				})
				time.Sleep(time.Second)
				w.view(func(v *store.View) {
					if v.Exists(name, "c") != tt.stays {
						t.Errorf("the channel exists: %v", !tt.stays)
					}
				})
			})
		})
	}
}
