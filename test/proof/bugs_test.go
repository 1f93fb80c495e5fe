package main

import (
	"path/filepath"
	"testing"

	"github.com/lookupd/lookupd/test/proof/fault"
)

// TestEditsFit fails for whoever changes a line that the proof edits: mend the edit.
func TestEditsFit(t *testing.T) {
	binary := filepath.Join(t.TempDir(), "lookupd")
	// This is the program that the proof builds, so Go's cache serves both.
	if err := fault.BuildWithClock(t.Context(), "../..", binary, dormantBugs()...); err != nil {
		t.Error(err)
	}
}
