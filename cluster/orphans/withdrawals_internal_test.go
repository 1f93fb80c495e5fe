package orphans

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lookupd/lookupd/registry"
)

func TestLatestWithdrawalCountsUntilTheNSQDReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Withdrawals
		id, start := nsqd(0).ID(), time.Now()
		unregistered, closed := Withdrawal{At: start.Add(time.Second)}, Withdrawal{start.Add(3 * time.Second), true}
		for second, step := range []struct {
			command registry.Command
			want    Withdrawal
		}{
			{registry.Register{Producer: id}, Withdrawal{}},
			{registry.Unregister{Producer: id}, unregistered},
			{registry.CloseSession{Producer: nsqd(1).ID()}, unregistered},
			{registry.CloseSession{Producer: id}, closed},
			{registry.OpenSession{Producer: nsqd(1)}, closed},
			{registry.OpenSession{Producer: nsqd(0)}, Withdrawal{}},
		} {
			w.Observe(step.command)
			if got := w.Last(id); got != step.want {
				t.Errorf("at %d s, after %T: got %+v, want %+v", second, step.command, got, step.want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestWithdrawalsAreKeptForAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Withdrawals
		for i, pause := range []time.Duration{0, 1, time.Minute - 1, 1} {
			time.Sleep(pause)
			w.Observe(registry.Unregister{Producer: nsqd(i).ID()})
		}
		if !w.Last(nsqd(0).ID()).At.IsZero() || w.Last(nsqd(1).ID()).At.IsZero() {
			t.Errorf("want all but the first withdrawal, got %v", w.latest)
		}
	})
}
