package memo

import (
	"errors"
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
