package discovery

import (
	"testing"
	"time"
)

func TestDrainsOfDepartedNSQDsDoNotPileUp(t *testing.T) {
	drains, start := knownDrains{}, time.Now()
	stays, leaves := NSQD{Address: "a:1", Draining: true}, NSQD{Address: "b:1", Draining: true}
	drains.update(List{NSQDs: []NSQD{stays, leaves}}, start)
	drains.update(List{NSQDs: []NSQD{stays}}, start.Add(2*drainLifetime))
	if _, isKnown := drains[stays.Address]; !isKnown || len(drains) != 1 {
		t.Errorf("got the drains %v, want only that of %s", drains, stays.Address)
	}
}
