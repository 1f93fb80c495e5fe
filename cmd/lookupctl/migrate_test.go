package main

import (
	"testing"

	"github.com/lookupd/lookupd/cmd/lookupctl/internal/output"
)

// TestMigrateFlagsAddDefaultPorts: a blank or a port that is left out loses no nsqlookupd.
func TestMigrateFlagsAddDefaultPorts(t *testing.T) {
	t.Parallel()
	plan, _, err := newRoot(&output.Printer{}, func(string) string { return "" }).Find([]string{"migrate", "plan"})
	if err != nil {
		t.Fatal(err)
	}
	for flag, want := range map[string]string{
		"from": "old1:4161,old2:1", "from-tcp": "old1:4160,old2:1",
		"to": "old1:4161,old2:1", "nsqadmin": "old1:4171,old2:1",
	} {
		if err := plan.Flags().Set(flag, "old1, old2:1"); err != nil || plan.Flag(flag).Value.String() != want {
			t.Errorf("--%s: %s, %v", flag, plan.Flag(flag).Value, err)
		}
		if err := plan.Flags().Set(flag, "old3:x"); err == nil {
			t.Errorf("--%s takes old3:x", flag)
		}
	}
}
