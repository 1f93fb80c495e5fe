package store_test

import (
	"fmt"
	"testing"
)

func TestFormatOnlyRises(t *testing.T) {
	w := newWorld(t)
	for i, s := range []step{{raiseTo(3), changed}, {raiseTo(3), unchanged}, {raiseTo(2), unchanged}} {
		expect(t, fmt.Sprint("step ", i), w.do(s.op), s.result)
	}
}
