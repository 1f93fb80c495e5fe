package workload

import (
	"slices"
	"testing"
)

func TestParseParts(t *testing.T) {
	if got, err := ParseParts(""); err != nil || !slices.Equal(got, Parts()) {
		t.Errorf("nothing: %v %v, want all parts", got, err)
	}
	if got, err := ParseParts("idle,lookup"); err != nil || !slices.Equal(got, []string{"idle", "lookup"}) {
		t.Errorf("%v %v", got, err)
	}
	for _, bad := range []string{"lookups", "lookup,", "lookup, idle"} {
		if got, err := ParseParts(bad); err == nil {
			t.Errorf("%q: %v, want an error", bad, got)
		}
	}
}
