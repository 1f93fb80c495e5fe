package session_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/lookupd/lookupd/session"
)

func TestOnlyLiveEphemeralNamesCountAgainstTheCreationLimit(t *testing.T) {
	run(t, func(t *testing.T, f *fake) {
		const limit = 5
		c := openSession(t, startManager(t, session.Config{Cluster: f, Limits: session.Limits{NewNames: limit}}), "h")
		for i := range 10 * limit {
			topic := fmt.Sprintf("gone%d#ephemeral", i)
			if err := errors.Join(c.Register(topic, "c#ephemeral"), c.Unregister(topic, "")); err != nil {
				t.Fatalf("%s: %v", topic, err)
			}
		}
		for i := range 2*limit + 1 {
			if err := c.Register(fmt.Sprintf("live%d#ephemeral", i), ""); (err != nil) != (i == 2*limit) {
				t.Errorf("live topic %d: %v", i, err)
			}
		}
	})
}
