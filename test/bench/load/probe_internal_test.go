package load

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestProbesMeasureOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errStarting, errDown := errors.New("starting"), errors.New("down")
		script := []error{errStarting, errStarting, errStarting, nil, errDown, errDown}
		p := NewProbes(t.Context())
		p.add(10*time.Millisecond, func() {}, func() (err error) {
			if len(script) > 0 {
				err, script = script[0], script[1:]
			}
			if err != nil {
				time.Sleep(time.Second)
			}
			return err
		})
		if err := p.Wait(time.Now().Add(4 * time.Second)); err != nil {
			t.Error(err)
		}
		got := p.Stop()
		if got.Refused != 2 || !errors.Is(got.FirstError, errDown) || got.Gap.Truncate(time.Second) != 2*time.Second {
			t.Errorf("got %+v, want only the two failures after the first success, as one gap", got)
		}
	})
}
