package memo

import (
	"errors"
	"testing"
	"time"
)

func TestValuesExpireAndErrorsAreNotCached(t *testing.T) {
	var v Value[int]
	failed := errors.New("failed")
	for i, step := range []struct {
		second int64
		err    error
		want   int
	}{{0, nil, 0}, {1, nil, 0}, {2, failed, 2}, {2, nil, 3}, {3, nil, 3}} {
		now := func() time.Time { return time.Unix(step.second, 0) }
		got, err := v.Get(now, time.Second, func() (int, error) { return i, step.err })
		if got != step.want || !errors.Is(err, step.err) {
			t.Errorf("step %d: got %d, %v", i, got, err)
		}
	}
}
