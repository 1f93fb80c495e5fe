package scenario

import (
	"fmt"
	"testing"
)

func TestSeedDeterminesSchedule(t *testing.T) {
	draw := func(seed uint64) string { return fmt.Sprint(drawSchedule(seed)) }
	if first, again := draw(1), draw(1); first != again {
		t.Errorf("one seed gives two schedules:\n%s\n%s", first, again)
	}
	if draw(1) == draw(2) {
		t.Error("two seeds give the same schedule")
	}
}
