package main

import (
	"testing"

	"github.com/lookupd/lookupd/test/lab"
	"github.com/lookupd/lookupd/test/proof/fault"
)

// TestEditsFit fails for whoever changes a line that the proof edits: mend the edit.
func TestEditsFit(t *testing.T) {
	// This is the program that the proof builds, so Go's cache serves both.
	lab.MustBuild(t, fault.WithClock(lab.Command("lookupd"), dormantBugs()...))
}
