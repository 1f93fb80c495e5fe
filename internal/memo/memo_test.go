package memo

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestValuesExpireAndErrorsAreNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Value[int]
		failed := errors.New("failed")
		for i, step := range []struct {
			after time.Duration
			err   error
			want  int
		}{{0, nil, 0}, {time.Second, nil, 0}, {time.Second, failed, 2}, {0, nil, 3}, {time.Second, nil, 3}} {
			time.Sleep(step.after)
			got, err := v.Get(time.Second, func() (int, error) { return i, step.err })
			if got != step.want || !errors.Is(err, step.err) {
				t.Errorf("step %d: got %d, %v", i, got, err)
			}
		}
	})
}

func TestConcurrentCallersShareALoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Value[int]
		var callers sync.WaitGroup
		loads := 0
		for range 3 {
			callers.Go(func() {
				got, err := v.Get(0, func() (int, error) {
					time.Sleep(time.Minute)
					loads++
					return loads, nil
				})
				if got != 1 || err != nil {
					t.Errorf("got the result of load %d, %v", got, err)
				}
			})
		}
		callers.Wait()
	})
}
